paths:
  /cluster/health:
    get:
      operationId: getHealth
      tags: [cluster]
      summary: Judge the cluster, and say what to do
      problems: [invalid-query]
      responses:
        200:
          description: The verdict, whatever it is. It needs no quorum.
          content: {application/json: {schema: {$ref: schemas/Health}}}

  /cluster/nodes:
    get:
      operationId: listMembers
      tags: [cluster]
      summary: List the members, as this node sees them
      responses:
        200:
          description: The members.
          content:
            application/json:
              schema: {$ref: schemas/Members}
              example:
                cluster_id: f81d5c9a36976493
                node_id: 5b0c1a7f9d2c4a68
                term: 3
                leader: 5b0c1a7f9d2c4a68
                nodes: [{id: 5b0c1a7f9d2c4a68, name: n1, status: leader, voter: true, peer_addrs: ["n1:2380"], api_addrs: ["n1:8080"]}]
    post:
      operationId: addMember
      tags: [cluster]
      summary: Add a node that runs and waits
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: schemas/NewMember}, example: {name: n2, peer_addrs: ["n2:2380"]}}}
      problems: [write, conflict, would-lose-quorum]
      responses:
        200: &changed
          description: The member that was changed.
          content: {application/json: {schema: {$ref: schemas/MemberChanged}, example: {id: 9f3a60c2d41b7a05}}}

  /cluster/nodes/{name}:
    delete:
      operationId: removeMember
      tags: [cluster]
      summary: Remove a member
      parameters:
        - {$ref: parameters/Member}
        - name: force
          in: query
          description: Also if too few of the other voters answer to be a quorum.
          schema: {type: boolean, default: false}
      problems: [write, invalid-query, member-not-found, conflict, would-lose-quorum]
      responses: {200: *changed}

  /cluster/nodes/{name}/promote:
    post:
      operationId: promoteMember
      tags: [cluster]
      summary: Make a learner a voter
      parameters: [{$ref: parameters/Member}]
      problems: [write, member-not-found, conflict, would-lose-quorum]
      responses: {200: *changed}

  /cluster/leader:
    post:
      operationId: transferLeadership
      tags: [cluster]
      summary: Hand over the leadership
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: schemas/Transfer}, example: {to: n2}}}
      problems: [write, member-not-found, conflict]
      responses:
        200:
          description: The new leader.
          content: {application/json: {schema: {$ref: schemas/MemberChanged}, example: {id: 9f3a60c2d41b7a05, name: n2}}}

  /cluster/history:
    get:
      operationId: getRetention
      tags: [cluster]
      summary: Show how far the history goes back
      problems: [read]
      responses:
        200: &retention
          description: The history and its limits.
          content:
            application/json:
              schema: {$ref: schemas/Retention}
              example: {revision: 812, begins: 40, keep_seconds: 3600, keep_bytes: 1073741824}
    put:
      operationId: setRetention
      tags: [cluster]
      summary: Change how much history is kept
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: schemas/NewRetention}, example: {keep_seconds: 86400}}}
      problems: [write]
      responses: {200: *retention}

  /cluster/limits:
    get:
      operationId: getLimits
      tags: [cluster]
      summary: Show the quota and the limits of a transaction
      problems: [read]
      responses:
        200: &limits
          description: The limits.
          content:
            application/json:
              schema: {$ref: schemas/Limits}
              example: {quota_bytes: 0, txn_ops_max: 128, txn_rows_max: 100000, txn_bytes_max: 134217728, used_bytes: null}
    put:
      operationId: setLimits
      tags: [cluster]
      summary: Change the quota or the limits of a transaction
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: schemas/NewLimits}, example: {quota_bytes: 8589934592}}}
      problems: [write]
      responses: {200: *limits}

  /cluster/snapshot:
    get:
      operationId: getBackup
      tags: [cluster]
      summary: Download a backup
      parameters: [{$ref: parameters/Consistency}]
      problems: [read, invalid-query]
      responses:
        200:
          description: A file for `quorate restore`. If the connection breaks, it is incomplete.
          headers: {Content-Disposition: {required: true, schema: {type: string}}}
          content: {application/octet-stream: {schema: {type: string, format: binary}}}

components:
  parameters:
    Member: {name: name, in: path, required: true, description: The name or the id of a member., schema: {type: string, minLength: 1}, example: n2}

  schemas:
    Id: {type: string, pattern: "^[0-9a-f]{16}$", description: The id of a node or of a cluster.}
    Addresses: {type: array, items: {type: string, description: "host:port"}}
    Role: {type: string, enum: [leader, follower, learner, candidate, unreachable]}
    Members:
      properties:
        cluster_id: {$ref: schemas/Id}
        node_id: {$ref: schemas/Id, description: The node that answers.}
        term: {$ref: schemas/Count}
        leader: {type: [string, "null"], description: The id of the leader.}
        nodes: {type: array, items: {$ref: schemas/Member}}
        missing?: {type: array, items: {$ref: schemas/MissingNode}}
    Member:
      properties:
        id: {$ref: schemas/Id}
        name: {type: string}
        status: {$ref: schemas/Role}
        voter: {type: boolean}
        peer_addrs: {$ref: schemas/Addresses}
        api_addrs: {$ref: schemas/Addresses}
        disk_full?: {type: boolean}
        too_slow?: {type: boolean, description: It cannot keep up with the writes.}
        state_differs?: {type: boolean, description: Its state is not that of this node.}
        why?: {type: string, description: Why it is unreachable.}
    MissingNode:
      description: A node that is in the flags of this node, and is not a member.
      properties:
        name: {type: string}
        peer_addrs: {$ref: schemas/Addresses}
        why: {type: string}
    NewMember:
      additionalProperties: false
      properties:
        name: {type: string, minLength: 1}
        peer_addrs: {$ref: schemas/Addresses, minItems: 1}
        learner?: {type: boolean, description: It shall never vote.}
    Transfer:
      additionalProperties: false
      properties:
        to?: {type: [string, "null"], description: The name or the id of a voter. The default is the one that has most of the log.}
    MemberChanged:
      properties:
        id: {$ref: schemas/Id}
        name?: {type: string}

    Retention:
      properties:
        revision: {$ref: schemas/Revision}
        begins: {type: [integer, "null"], format: int64, description: The oldest revision that can be read. It is null if no history is kept.}
        keep_seconds: &limit {$ref: schemas/Count, description: 0 means no limit.}
        keep_bytes: *limit
    NewRetention:
      description: What is missing stays as it is.
      additionalProperties: false
      properties:
        keep_seconds?: *limit
        keep_bytes?: *limit
    Limits:
      properties:
        quota_bytes: *limit
        used_bytes: &used {type: [integer, "null"], format: int64, description: It is null until the limits are set for the first time and the store is counted.}
        txn_ops_max: {$ref: schemas/Count}
        txn_rows_max: &txnRows {type: integer, format: int64, minimum: 1, description: The rows that a writing transaction may visit.}
        txn_bytes_max: &txnBytes {type: integer, format: int64, minimum: 1, description: The bytes that a writing transaction may read.}
    NewLimits:
      description: What is missing stays as it is.
      additionalProperties: false
      properties:
        quota_bytes?: *limit
        txn_ops_max?: {type: integer, format: int64, minimum: 1, maximum: 4294967295}
        txn_rows_max?: *txnRows
        txn_bytes_max?: *txnBytes

    Verdict: {type: string, enum: [healthy, degraded, at-risk, down]}
    Safety: {description: The answer to a question of an operator., properties: {safe: {type: boolean}, text: {type: string}}}
    Health:
      properties:
        verdict: {$ref: schemas/Verdict}
        reason: {type: string}
        next_step: {type: [string, "null"]}
        findings: {type: array, items: {$ref: schemas/Finding}}
        node: {type: string, description: The node that answers.}
        leader: {type: [string, "null"], description: The name of the leader.}
        term: {$ref: schemas/Count}
        revision: {$ref: schemas/Revision}
        tolerates: {$ref: schemas/Count, description: How many more voters may fail.}
        members: {type: array, items: {$ref: schemas/MemberHealth}}
        quota: {properties: {used_bytes: *used, quota_bytes: *limit}}
        certificates: {type: array, items: {$ref: schemas/Certificate}, description: The first to expire comes first. It is empty without TLS.}
        last_backup: {oneOf: [{$ref: schemas/LastBackup}, {type: "null"}]}
        upgrade: {$ref: schemas/Safety, description: Whether the nodes can be upgraded now.}
    Certificate:
      properties:
        node: {type: string}
        kind: {type: string, enum: [client, peer, client-ca, peer-ca], description: What the node shows to clients or peers; or a CA that it trusts.}
        subject: {type: string}
        expires: {$ref: schemas/Time}
        seconds_left: {$ref: schemas/Count, description: It is 0 after that.}
    Finding:
      properties:
        verdict: {$ref: schemas/Verdict}
        reason: {type: string}
        next_step: {type: string}
    MemberHealth:
      properties:
        name: {type: string}
        id: {$ref: schemas/Id}
        role: {$ref: schemas/Role}
        voter: {type: boolean}
        api_url: {type: [string, "null"]}
        version: {type: [string, "null"]}
        lag_entries: {type: [integer, "null"], format: int64}
        in_memory: {type: boolean, description: It keeps no data on a disk.}
        disk: {oneOf: [{$ref: schemas/Disk}, {type: "null"}]}
        if_stopped: {$ref: schemas/Safety, description: Whether the cluster goes on if this node stops.}
        if_lost: {$ref: schemas/Safety, description: Whether the data is safe if this node is lost permanently.}
    Disk:
      properties:
        free_bytes: {$ref: schemas/Count}
        total_bytes: {$ref: schemas/Count}
        data_bytes: {$ref: schemas/Count}
        full: {type: boolean}
    LastBackup:
      properties:
        time: {$ref: schemas/Time}
        age_seconds: {type: [integer, "null"], format: int64}
        revision: {$ref: schemas/Revision}
        node: {type: string}
