paths:
  /cluster/health:
    get:
      operationId: getHealth
      tags: [cluster]
      summary: Assess the cluster's health and recommend an action
      responses:
        "200":
          description: The health report, whether the cluster is healthy or not. Needs no quorum.
          content: {application/json: {schema: {$ref: "#/components/schemas/Health"}}}
        "400": {$ref: "problems.yaml#/components/responses/BadQuery"}
        "401": {$ref: "problems.yaml#/components/responses/Unauthenticated"}
        "403": {$ref: "problems.yaml#/components/responses/Forbidden"}
        "414": {$ref: "problems.yaml#/components/responses/UriTooLong"}
        "429": {$ref: "problems.yaml#/components/responses/TooManyLogins"}
        "431": {$ref: "problems.yaml#/components/responses/HeadersTooLarge"}
        "503": {$ref: "problems.yaml#/components/responses/NodeUnavailable"}

  /cluster/nodes:
    get:
      operationId: listMembers
      tags: [cluster]
      summary: List the members, as this node sees them
      responses:
        "200":
          description: The members.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Members"}
              example:
                cluster_id: f81d5c9a36976493
                node_id: 5b0c1a7f9d2c4a68
                term: 3
                leader: 5b0c1a7f9d2c4a68
                nodes:
                  - id: 5b0c1a7f9d2c4a68
                    name: n1
                    status: leader
                    voter: true
                    peer_addrs: ["n1:2380"]
                    api_addrs: ["n1:8080"]
        "400": {$ref: "problems.yaml#/components/responses/BadRequest"}
        "401": {$ref: "problems.yaml#/components/responses/Unauthenticated"}
        "403": {$ref: "problems.yaml#/components/responses/Forbidden"}
        "414": {$ref: "problems.yaml#/components/responses/UriTooLong"}
        "429": {$ref: "problems.yaml#/components/responses/TooManyLogins"}
        "431": {$ref: "problems.yaml#/components/responses/HeadersTooLarge"}
        "503": {$ref: "problems.yaml#/components/responses/NodeUnavailable"}
    post:
      operationId: addMember
      tags: [cluster]
      summary: Add a running node that is waiting to join
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/NewMember"}
            example: {name: n2, peer_addrs: ["n2:2380"]}
      responses:
        "200": &changed
          description: The member that was changed.
          content:
            application/json: {schema: {$ref: "#/components/schemas/MemberChanged"}, example: {id: 9f3a60c2d41b7a05}}
        "400": {$ref: "problems.yaml#/components/responses/BadRequest"}
        "401": {$ref: "problems.yaml#/components/responses/Unauthenticated"}
        "403": {$ref: "problems.yaml#/components/responses/Forbidden"}
        "409": {$ref: "problems.yaml#/components/responses/MemberConflict"}
        "413": {$ref: "problems.yaml#/components/responses/TooLarge"}
        "414": {$ref: "problems.yaml#/components/responses/UriTooLong"}
        "429": {$ref: "problems.yaml#/components/responses/TooManyLogins"}
        "431": {$ref: "problems.yaml#/components/responses/HeadersTooLarge"}
        "500": {$ref: "problems.yaml#/components/responses/StorageOrInternal"}
        "503": {$ref: "problems.yaml#/components/responses/ClusterUnavailable"}
        "504": {$ref: "problems.yaml#/components/responses/OutcomeUnknown"}
        "507": {$ref: "problems.yaml#/components/responses/DiskFull"}

  /cluster/nodes/{name}:
    delete:
      operationId: removeMember
      tags: [cluster]
      summary: Remove a member
      parameters:
        - {$ref: "#/components/parameters/Member"}
        - name: force
          in: query
          description: Remove the member even if the remaining reachable voters are not a quorum.
          schema: {type: boolean, default: false}
      responses:
        "200": *changed
        "400": {$ref: "problems.yaml#/components/responses/BadQuery"}
        "401": {$ref: "problems.yaml#/components/responses/Unauthenticated"}
        "403": {$ref: "problems.yaml#/components/responses/Forbidden"}
        "404": {$ref: "problems.yaml#/components/responses/MemberNotFound"}
        "409": {$ref: "problems.yaml#/components/responses/MemberConflict"}
        "413": {$ref: "problems.yaml#/components/responses/TooLarge"}
        "414": {$ref: "problems.yaml#/components/responses/UriTooLong"}
        "429": {$ref: "problems.yaml#/components/responses/TooManyLogins"}
        "431": {$ref: "problems.yaml#/components/responses/HeadersTooLarge"}
        "500": {$ref: "problems.yaml#/components/responses/StorageOrInternal"}
        "503": {$ref: "problems.yaml#/components/responses/ClusterUnavailable"}
        "504": {$ref: "problems.yaml#/components/responses/OutcomeUnknown"}
        "507": {$ref: "problems.yaml#/components/responses/DiskFull"}

  /cluster/nodes/{name}/promote:
    post:
      operationId: promoteMember
      tags: [cluster]
      summary: Promote a learner to a voter
      parameters: [{$ref: "#/components/parameters/Member"}]
      responses:
        "200": *changed
        "400": {$ref: "problems.yaml#/components/responses/BadRequest"}
        "401": {$ref: "problems.yaml#/components/responses/Unauthenticated"}
        "403": {$ref: "problems.yaml#/components/responses/Forbidden"}
        "404": {$ref: "problems.yaml#/components/responses/MemberNotFound"}
        "409": {$ref: "problems.yaml#/components/responses/MemberConflict"}
        "413": {$ref: "problems.yaml#/components/responses/TooLarge"}
        "414": {$ref: "problems.yaml#/components/responses/UriTooLong"}
        "429": {$ref: "problems.yaml#/components/responses/TooManyLogins"}
        "431": {$ref: "problems.yaml#/components/responses/HeadersTooLarge"}
        "500": {$ref: "problems.yaml#/components/responses/StorageOrInternal"}
        "503": {$ref: "problems.yaml#/components/responses/ClusterUnavailable"}
        "504": {$ref: "problems.yaml#/components/responses/OutcomeUnknown"}
        "507": {$ref: "problems.yaml#/components/responses/DiskFull"}

  /cluster/leader:
    post:
      operationId: transferLeadership
      tags: [cluster]
      summary: Transfer the leadership
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/Transfer"}, example: {to: n2}}}
      responses:
        "200":
          description: The new leader.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/MemberChanged"}
              example: {id: 9f3a60c2d41b7a05, name: n2}
        "400": {$ref: "problems.yaml#/components/responses/BadRequest"}
        "401": {$ref: "problems.yaml#/components/responses/Unauthenticated"}
        "403": {$ref: "problems.yaml#/components/responses/Forbidden"}
        "404": {$ref: "problems.yaml#/components/responses/MemberNotFound"}
        "409": {$ref: "problems.yaml#/components/responses/Conflict"}
        "413": {$ref: "problems.yaml#/components/responses/TooLarge"}
        "414": {$ref: "problems.yaml#/components/responses/UriTooLong"}
        "429": {$ref: "problems.yaml#/components/responses/TooManyLogins"}
        "431": {$ref: "problems.yaml#/components/responses/HeadersTooLarge"}
        "500": {$ref: "problems.yaml#/components/responses/StorageOrInternal"}
        "503": {$ref: "problems.yaml#/components/responses/ClusterUnavailable"}
        "504": {$ref: "problems.yaml#/components/responses/OutcomeUnknown"}
        "507": {$ref: "problems.yaml#/components/responses/DiskFull"}

  /cluster/scrub:
    post:
      operationId: startScrub
      tags: [cluster]
      summary: Start a pass of the scrubber on all members
      responses:
        "200":
          description: The passes have begun. `GET /cluster/health` shows their progress.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/ScrubStarted"}
              example: {started: [n1, n2], missing: [n3]}
        "400": {$ref: "problems.yaml#/components/responses/BadQuery"}
        "401": {$ref: "problems.yaml#/components/responses/Unauthenticated"}
        "403": {$ref: "problems.yaml#/components/responses/Forbidden"}
        "414": {$ref: "problems.yaml#/components/responses/UriTooLong"}
        "429": {$ref: "problems.yaml#/components/responses/TooManyLogins"}
        "431": {$ref: "problems.yaml#/components/responses/HeadersTooLarge"}
        "503": {$ref: "problems.yaml#/components/responses/NodeUnavailable"}

  /cluster/history:
    get:
      operationId: getRetention
      tags: [cluster]
      summary: Show how far the history goes back
      responses:
        "200": &retention
          description: The history and its limits.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Retention"}
              example: {revision: 812, begins: 40, keep_seconds: 3600, keep_bytes: 1073741824}
        "400": {$ref: "problems.yaml#/components/responses/BadRequest"}
        "401": {$ref: "problems.yaml#/components/responses/Unauthenticated"}
        "403": {$ref: "problems.yaml#/components/responses/Forbidden"}
        "414": {$ref: "problems.yaml#/components/responses/UriTooLong"}
        "429": {$ref: "problems.yaml#/components/responses/TooManyLogins"}
        "431": {$ref: "problems.yaml#/components/responses/HeadersTooLarge"}
        "500": {$ref: "problems.yaml#/components/responses/StorageOrInternal"}
        "503": {$ref: "problems.yaml#/components/responses/ClusterUnavailable"}
    put:
      operationId: setRetention
      tags: [cluster]
      summary: Change how much history is kept
      requestBody:
        required: true
        content:
          application/json: {schema: {$ref: "#/components/schemas/NewRetention"}, example: {keep_seconds: 86400}}
      responses:
        "200": *retention
        "400": {$ref: "problems.yaml#/components/responses/BadRequest"}
        "401": {$ref: "problems.yaml#/components/responses/Unauthenticated"}
        "403": {$ref: "problems.yaml#/components/responses/Forbidden"}
        "413": {$ref: "problems.yaml#/components/responses/TooLarge"}
        "414": {$ref: "problems.yaml#/components/responses/UriTooLong"}
        "429": {$ref: "problems.yaml#/components/responses/TooManyLogins"}
        "431": {$ref: "problems.yaml#/components/responses/HeadersTooLarge"}
        "500": {$ref: "problems.yaml#/components/responses/StorageOrInternal"}
        "503": {$ref: "problems.yaml#/components/responses/ClusterUnavailable"}
        "504": {$ref: "problems.yaml#/components/responses/OutcomeUnknown"}
        "507": {$ref: "problems.yaml#/components/responses/DiskFull"}

  /cluster/limits:
    get:
      operationId: getLimits
      tags: [cluster]
      summary: Show the quota and the limits of a transaction
      responses:
        "200": &limits
          description: The limits.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Limits"}
              example:
                quota_bytes: 0
                txn_ops_max: 128
                txn_rows_max: 100000
                txn_bytes_max: 134217728
                used_bytes: null
        "400": {$ref: "problems.yaml#/components/responses/BadRequest"}
        "401": {$ref: "problems.yaml#/components/responses/Unauthenticated"}
        "403": {$ref: "problems.yaml#/components/responses/Forbidden"}
        "414": {$ref: "problems.yaml#/components/responses/UriTooLong"}
        "429": {$ref: "problems.yaml#/components/responses/TooManyLogins"}
        "431": {$ref: "problems.yaml#/components/responses/HeadersTooLarge"}
        "500": {$ref: "problems.yaml#/components/responses/StorageOrInternal"}
        "503": {$ref: "problems.yaml#/components/responses/ClusterUnavailable"}
    put:
      operationId: setLimits
      tags: [cluster]
      summary: Change the quota or the limits of a transaction
      requestBody:
        required: true
        content:
          application/json: {schema: {$ref: "#/components/schemas/NewLimits"}, example: {quota_bytes: 8589934592}}
      responses:
        "200": *limits
        "400": {$ref: "problems.yaml#/components/responses/BadRequest"}
        "401": {$ref: "problems.yaml#/components/responses/Unauthenticated"}
        "403": {$ref: "problems.yaml#/components/responses/Forbidden"}
        "413": {$ref: "problems.yaml#/components/responses/TooLarge"}
        "414": {$ref: "problems.yaml#/components/responses/UriTooLong"}
        "429": {$ref: "problems.yaml#/components/responses/TooManyLogins"}
        "431": {$ref: "problems.yaml#/components/responses/HeadersTooLarge"}
        "500": {$ref: "problems.yaml#/components/responses/StorageOrInternal"}
        "503": {$ref: "problems.yaml#/components/responses/ClusterUnavailable"}
        "504": {$ref: "problems.yaml#/components/responses/OutcomeUnknown"}
        "507": {$ref: "problems.yaml#/components/responses/DiskFull"}

  /cluster/snapshot:
    get:
      operationId: getBackup
      tags: [cluster]
      summary: Download a backup
      parameters:
        - {$ref: "common.yaml#/components/parameters/Consistency"}
        - name: format
          in: query
          description: With `etcd`, the file is a snapshot that `etcdutl` can restore, too.
          schema: {type: string, enum: [quorate, etcd], default: quorate}
      responses:
        "200":
          description: A file for `quorate restore`. Incomplete if the connection breaks.
          headers: {Content-Disposition: {required: true, schema: {type: string}}}
          content: {application/octet-stream: {schema: {type: string, format: binary}}}
        "400": {$ref: "problems.yaml#/components/responses/BadQuery"}
        "401": {$ref: "problems.yaml#/components/responses/Unauthenticated"}
        "403": {$ref: "problems.yaml#/components/responses/Forbidden"}
        "414": {$ref: "problems.yaml#/components/responses/UriTooLong"}
        "429": {$ref: "problems.yaml#/components/responses/TooManyLogins"}
        "431": {$ref: "problems.yaml#/components/responses/HeadersTooLarge"}
        "500": {$ref: "problems.yaml#/components/responses/StorageOrInternal"}
        "503": {$ref: "problems.yaml#/components/responses/ClusterUnavailable"}
        "507": {$ref: "problems.yaml#/components/responses/DiskFull"}

components:
  parameters:
    Member:
      name: name
      in: path
      required: true
      description: The name or the id of a member.
      schema: {type: string, minLength: 1}
      example: n2

  schemas:
    Id: {type: string, pattern: "^[0-9a-f]{16}$", description: The id of a node or of a cluster.}
    Addresses: {type: array, items: {type: string, description: "host:port"}}
    Role: {type: string, enum: [leader, follower, learner, candidate, unreachable]}
    Members:
      type: object
      required: [cluster_id, node_id, term, leader, nodes]
      properties:
        cluster_id: {$ref: "#/components/schemas/Id"}
        node_id: {$ref: "#/components/schemas/Id", description: The responding node.}
        term: {$ref: "common.yaml#/components/schemas/Count"}
        leader: {type: [string, "null"], description: The id of the leader.}
        nodes: {type: array, items: {$ref: "#/components/schemas/Member"}}
        missing: {type: array, items: {$ref: "#/components/schemas/MissingNode"}}
    Member:
      type: object
      required: [id, name, status, voter, peer_addrs, api_addrs]
      properties:
        id: {$ref: "#/components/schemas/Id"}
        name: {type: string}
        status: {$ref: "#/components/schemas/Role"}
        voter: {type: boolean}
        peer_addrs: {$ref: "#/components/schemas/Addresses"}
        api_addrs: {$ref: "#/components/schemas/Addresses"}
        disk_full: {type: boolean}
        too_slow: {type: boolean, description: The member cannot keep up with the writes.}
        state_differs: {type: boolean, description: The member's state has diverged from this node's.}
        why: {type: string, description: Why the member is unreachable.}
    MissingNode:
      description: A configured peer that is not a member.
      type: object
      required: [name, peer_addrs, why]
      properties:
        name: {type: string}
        peer_addrs: {$ref: "#/components/schemas/Addresses"}
        why: {type: string}
    NewMember:
      additionalProperties: false
      type: object
      required: [name, peer_addrs]
      properties:
        name: {type: string, minLength: 1}
        peer_addrs: {$ref: "#/components/schemas/Addresses", minItems: 1}
        learner: {type: boolean, description: Add the node as a learner that never votes.}
    Transfer:
      additionalProperties: false
      type: object
      properties:
        to: {type: [string, "null"], description: The name or the id of a voter. Defaults to the most up-to-date voter.}
    MemberChanged:
      type: object
      required: [id]
      properties:
        id: {$ref: "#/components/schemas/Id"}
        name: {type: string}
    Retention:
      type: object
      required: [revision, begins, keep_seconds, keep_bytes]
      properties:
        revision: {$ref: "common.yaml#/components/schemas/Revision"}
        begins:
          type: [integer, "null"]
          format: int64
          description: The oldest readable revision. Null until a write has started the history.
        keep_seconds: &limit {$ref: "common.yaml#/components/schemas/Count", description: 0 means no limit.}
        keep_bytes: *limit
    NewRetention:
      description: Omitted fields are unchanged.
      additionalProperties: false
      type: object
      properties:
        keep_seconds: *limit
        keep_bytes: *limit
    Limits:
      type: object
      required: [quota_bytes, used_bytes, txn_ops_max, txn_rows_max, txn_bytes_max]
      properties:
        quota_bytes: *limit
        used_bytes: &used
          type: [integer, "null"]
          format: int64
          description: Null until the limits are first set and the store's size is counted.
        txn_ops_max: {$ref: "common.yaml#/components/schemas/Count"}
        txn_rows_max: &txnRows
          type: integer
          format: int64
          minimum: 1
          description: The rows that a writing transaction may visit.
        txn_bytes_max: &txnBytes
          type: integer
          format: int64
          minimum: 1
          description: The bytes that a writing transaction may read.
    NewLimits:
      description: Omitted fields are unchanged.
      additionalProperties: false
      type: object
      properties:
        quota_bytes: *limit
        txn_ops_max: {type: integer, format: int64, minimum: 1, maximum: 4294967295}
        txn_rows_max: *txnRows
        txn_bytes_max: *txnBytes
    Verdict: {type: string, enum: [healthy, degraded, at-risk, down]}
    Safety:
      description: Whether an operation is safe, and why.
      type: object
      required: [safe, text]
      properties:
        safe: {type: boolean}
        text: {type: string}
    Health:
      type: object
      required:
        - verdict
        - reason
        - next_step
        - findings
        - node
        - leader
        - term
        - revision
        - tolerates
        - members
        - quota
        - certificates
        - last_backup
        - upgrade
      properties:
        verdict: {$ref: "#/components/schemas/Verdict"}
        reason: {type: string}
        next_step: {type: [string, "null"]}
        findings: {type: array, items: {$ref: "#/components/schemas/Finding"}}
        node: {type: string, description: The responding node.}
        leader: {type: [string, "null"], description: The name of the leader.}
        term: {$ref: "common.yaml#/components/schemas/Count"}
        revision: {$ref: "common.yaml#/components/schemas/Revision"}
        tolerates: {$ref: "common.yaml#/components/schemas/Count", description: How many more voters may fail.}
        members: {type: array, items: {$ref: "#/components/schemas/MemberHealth"}}
        quota: {type: object, required: [used_bytes, quota_bytes], properties: {used_bytes: *used, quota_bytes: *limit}}
        certificates:
          type: array
          items: {$ref: "#/components/schemas/Certificate"}
          description: Sorted by expiry. Empty without TLS.
        last_backup: {oneOf: [{$ref: "#/components/schemas/LastBackup"}, {type: "null"}]}
        archive:
          $ref: "#/components/schemas/Archive"
          description: Absent unless a responding member has continuous backup.
        upgrade: {$ref: "#/components/schemas/Safety", description: Whether the nodes can be upgraded now.}
    Certificate:
      type: object
      required: [node, kind, subject, expires, seconds_left]
      properties:
        node: {type: string}
        kind:
          type: string
          enum: [client, peer, client-ca, peer-ca]
          description: A certificate that the node presents to clients or peers, or a CA that it trusts.
        subject: {type: string}
        expires: {$ref: "common.yaml#/components/schemas/Time"}
        seconds_left: {$ref: "common.yaml#/components/schemas/Count", description: 0 once the certificate has expired.}
    Finding:
      type: object
      required: [verdict, reason, next_step]
      properties:
        verdict: {$ref: "#/components/schemas/Verdict"}
        reason: {type: string}
        next_step: {type: string}
    MemberHealth:
      type: object
      required: [name, id, role, voter, api_url, version, lag_entries, in_memory, disk, sync, scrub, round_trips_us, if_stopped, if_lost]
      properties:
        name: {type: string}
        id: {$ref: "#/components/schemas/Id"}
        role: {$ref: "#/components/schemas/Role"}
        voter: {type: boolean}
        api_url: {type: [string, "null"]}
        version: {type: [string, "null"]}
        lag_entries: {type: [integer, "null"], format: int64}
        in_memory: {type: boolean, description: The member keeps no data on disk.}
        disk: {oneOf: [{$ref: "#/components/schemas/Disk"}, {type: "null"}]}
        sync: {oneOf: [{$ref: "#/components/schemas/Sync"}, {type: "null"}]}
        scrub: {oneOf: [{$ref: "#/components/schemas/Scrub"}, {type: "null"}]}
        round_trips_us:
          type: object
          additionalProperties: {$ref: "common.yaml#/components/schemas/Count"}
          description: The round trip of this member's last ping to each member that responded, by name.
        if_stopped:
          $ref: "#/components/schemas/Safety"
          description: Whether the cluster stays available if this node stops.
        if_lost:
          $ref: "#/components/schemas/Safety"
          description: Whether every write survives on a quorum if this node is lost permanently.
    Disk:
      type: object
      required: [free_bytes, total_bytes, data_bytes, full]
      properties:
        free_bytes: {$ref: "common.yaml#/components/schemas/Count"}
        total_bytes: {$ref: "common.yaml#/components/schemas/Count"}
        data_bytes: {$ref: "common.yaml#/components/schemas/Count"}
        full: {type: boolean}
    Sync:
      type: object
      required: [latency_us, waiting_us, stalled]
      properties:
        latency_us: {$ref: "common.yaml#/components/schemas/Count", description: The recent latency of a WAL sync.}
        waiting_us: {$ref: "common.yaml#/components/schemas/Count", description: How long the sync in flight has waited.}
        stalled: {type: boolean, description: A sync outlasts the request timeout.}
    Scrub:
      type: object
      description: What the scrubber has verified, and the corruption that the member has met, since it started.
      required: [periodic, requested, pass_bytes, total_bytes, passes, last_pass_age_seconds, values_repaired,
        corrupt_values, repair_pending, defragmenting, log_repairs, log_corrupt]
      properties:
        periodic: {type: boolean, description: Passes also begin without a request.}
        requested: {type: boolean, description: A requested pass has yet to end.}
        pass_bytes: {type: [integer, "null"], format: int64, description: The verified bytes of the current pass.}
        total_bytes: {$ref: "common.yaml#/components/schemas/Count", description: The size of the WAL and the store.}
        passes: {$ref: "common.yaml#/components/schemas/Count"}
        last_pass_age_seconds: {type: [integer, "null"], format: int64}
        values_repaired: {$ref: "common.yaml#/components/schemas/Count"}
        corrupt_values: {$ref: "common.yaml#/components/schemas/Count", description: Those without a good copy so far.}
        repair_pending: {type: boolean, description: A defragmentation has yet to remove corruption from the store.}
        defragmenting: {type: boolean, description: A defragmentation is in progress.}
        log_repairs: {$ref: "common.yaml#/components/schemas/Count"}
        log_corrupt: {type: boolean, description: A corrupt WAL segment has yet to be discarded.}
    ScrubStarted:
      type: object
      required: [started, missing]
      properties:
        started: {type: array, items: {type: string}}
        missing: {type: array, items: {type: string}, description: The members that have not responded.}
    Archive:
      type: object
      required: [url, encrypted, lag_seconds, newest_base, error]
      properties:
        url: {type: [string, "null"], description: Null unless the caller has the role root.}
        encrypted: {type: boolean}
        lag_seconds:
          oneOf: [{$ref: "common.yaml#/components/schemas/Count"}, {type: "null"}]
          description: The age of the oldest write that is not archived; 0 if there is none, and null without a leader.
        newest_base: {oneOf: [{$ref: "#/components/schemas/ArchiveBase"}, {type: "null"}]}
        error: {type: [string, "null"], description: What currently fails at the leader. Only root gets the details.}
    ArchiveBase:
      type: object
      required: [time, revision]
      properties:
        time: {$ref: "common.yaml#/components/schemas/Time"}
        revision: {$ref: "common.yaml#/components/schemas/Revision"}
    LastBackup:
      type: object
      required: [time, age_seconds, revision, node]
      properties:
        time: {$ref: "common.yaml#/components/schemas/Time"}
        age_seconds: {type: [integer, "null"], format: int64}
        revision: {$ref: "common.yaml#/components/schemas/Revision"}
        node: {type: string}
