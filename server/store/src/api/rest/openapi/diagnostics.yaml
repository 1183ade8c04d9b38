paths:
  /cluster/slow:
    get:
      operationId: listSlowRequests
      tags: [insight]
      summary: List the slow requests of all members, the newest first
      responses:
        "200":
          description: The requests, and where their time went.
          content: {application/json: {schema: {$ref: "#/components/schemas/SlowRequests"}}}
        "400": {$ref: "problems.yaml#/components/responses/BadQuery"}
        "401": {$ref: "problems.yaml#/components/responses/Unauthenticated"}
        "403": {$ref: "problems.yaml#/components/responses/Forbidden"}
        "414": {$ref: "problems.yaml#/components/responses/UriTooLong"}
        "429": {$ref: "problems.yaml#/components/responses/TooManyLogins"}
        "431": {$ref: "problems.yaml#/components/responses/HeadersTooLarge"}
        "503": {$ref: "problems.yaml#/components/responses/NodeUnavailable"}

  /cluster/clients:
    get:
      operationId: listClients
      tags: [insight]
      summary: List the clients of all members, the busiest first
      responses:
        "200":
          description: The clients.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Clients"}
              example:
                window_seconds: 60
                clients:
                  - address: 10.0.0.7
                    agent: curl/8.5.0
                    node: n1
                    connections: 1
                    requests_per_second: 2.5
                    writes_per_second: 0.5
                    bytes_per_second: 310.5
                missing: []
        "400": {$ref: "problems.yaml#/components/responses/BadQuery"}
        "401": {$ref: "problems.yaml#/components/responses/Unauthenticated"}
        "403": {$ref: "problems.yaml#/components/responses/Forbidden"}
        "414": {$ref: "problems.yaml#/components/responses/UriTooLong"}
        "429": {$ref: "problems.yaml#/components/responses/TooManyLogins"}
        "431": {$ref: "problems.yaml#/components/responses/HeadersTooLarge"}
        "503": {$ref: "problems.yaml#/components/responses/NodeUnavailable"}

  /cluster/metrics:
    get:
      operationId: getRecentMetrics
      tags: [insight]
      summary: Show the recent values of a few metrics, for all members
      responses:
        "200":
          description: Up to 180 samples of each member. A member that is too old to keep samples is in `missing`.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/RecentMetrics"}
              example:
                interval_seconds: 5
                nodes:
                  - node: n1
                    age_ms: [6200, 1200]
                    series: {requests_per_second: [null, 12.4], watchers: [3, 3]}
                missing: [n2]
        "400": {$ref: "problems.yaml#/components/responses/BadQuery"}
        "401": {$ref: "problems.yaml#/components/responses/Unauthenticated"}
        "403": {$ref: "problems.yaml#/components/responses/Forbidden"}
        "414": {$ref: "problems.yaml#/components/responses/UriTooLong"}
        "429": {$ref: "problems.yaml#/components/responses/TooManyLogins"}
        "431": {$ref: "problems.yaml#/components/responses/HeadersTooLarge"}
        "503": {$ref: "problems.yaml#/components/responses/NodeUnavailable"}

  /cluster/usage:
    get:
      operationId: getUsage
      tags: [insight]
      summary: Show size and growth, one level below a prefix
      parameters:
        - {$ref: "common.yaml#/components/parameters/Prefix"}
        - {$ref: "common.yaml#/components/parameters/Consistency"}
      responses:
        "200":
          description: The prefixes, the fastest growing first.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Usage"}
              example:
                revision: 812
                window_seconds: 600
                exact: true
                prefixes: [{prefix: jobs/, keys: 120, bytes: 48000, history_bytes: 91000, growth_bytes: 12000}]
                others: null
        "400": {$ref: "problems.yaml#/components/responses/BadQuery"}
        "401": {$ref: "problems.yaml#/components/responses/Unauthenticated"}
        "403": {$ref: "problems.yaml#/components/responses/Forbidden"}
        "414": {$ref: "problems.yaml#/components/responses/UriTooLong"}
        "429": {$ref: "problems.yaml#/components/responses/TooManyLogins"}
        "431": {$ref: "problems.yaml#/components/responses/HeadersTooLarge"}
        "500": {$ref: "problems.yaml#/components/responses/StorageOrInternal"}
        "503": {$ref: "problems.yaml#/components/responses/ClusterUnavailable"}

  /cluster/writers:
    get:
      operationId: listWriters
      tags: [insight]
      summary: Show who last changed a key, or who wrote given revisions
      parameters:
        - name: key
          in: query
          description: Send this or `revisions`.
          schema: {type: string, minLength: 1}
          example: greeting
        - name: revisions
          in: query
          explode: false
          schema: {type: array, minItems: 1, maxItems: 1000, items: {type: integer, format: int64, minimum: 1}}
        - {$ref: "common.yaml#/components/parameters/Consistency"}
      responses:
        "200":
          description: The writers that a member remembers.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Writers"}
              example:
                writers:
                  - revision: 42
                    time: "2026-01-05T09:30:00.000Z"
                    node: n1
                    client: 10.0.0.7:51234
                    agent: curl/8.5.0
                unknown: []
                missing: []
        "400": {$ref: "problems.yaml#/components/responses/BadKey"}
        "401": {$ref: "problems.yaml#/components/responses/Unauthenticated"}
        "403": {$ref: "problems.yaml#/components/responses/Forbidden"}
        "404": {$ref: "problems.yaml#/components/responses/KeyNotFound"}
        "413": {$ref: "problems.yaml#/components/responses/TooLarge"}
        "414": {$ref: "problems.yaml#/components/responses/UriTooLong"}
        "429": {$ref: "problems.yaml#/components/responses/TooManyLogins"}
        "431": {$ref: "problems.yaml#/components/responses/HeadersTooLarge"}
        "500": {$ref: "problems.yaml#/components/responses/StorageOrInternal"}
        "503": {$ref: "problems.yaml#/components/responses/ClusterUnavailable"}

  /cluster/log-level:
    get:
      operationId: getLogLevel
      tags: [insight]
      summary: Show the log level of this node
      responses:
        "200": &level
          description: The level.
          content:
            application/json: {schema: {$ref: "#/components/schemas/LogLevel"}, example: {node: n1, level: info}}
        "400": {$ref: "problems.yaml#/components/responses/BadQuery"}
        "401": {$ref: "problems.yaml#/components/responses/Unauthenticated"}
        "403": {$ref: "problems.yaml#/components/responses/Forbidden"}
        "404": {$ref: "problems.yaml#/components/responses/NotFound"}
        "414": {$ref: "problems.yaml#/components/responses/UriTooLong"}
        "429": {$ref: "problems.yaml#/components/responses/TooManyLogins"}
        "431": {$ref: "problems.yaml#/components/responses/HeadersTooLarge"}
        "503": {$ref: "problems.yaml#/components/responses/NodeUnavailable"}
    put:
      operationId: setLogLevel
      tags: [insight]
      summary: Change the log level of this node, until it restarts
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/NewLogLevel"}, example: {level: debug}}}
      responses:
        "200": *level
        "400": {$ref: "problems.yaml#/components/responses/BadQuery"}
        "401": {$ref: "problems.yaml#/components/responses/Unauthenticated"}
        "403": {$ref: "problems.yaml#/components/responses/Forbidden"}
        "404": {$ref: "problems.yaml#/components/responses/NotFound"}
        "413": {$ref: "problems.yaml#/components/responses/TooLarge"}
        "414": {$ref: "problems.yaml#/components/responses/UriTooLong"}
        "429": {$ref: "problems.yaml#/components/responses/TooManyLogins"}
        "431": {$ref: "problems.yaml#/components/responses/HeadersTooLarge"}
        "503": {$ref: "problems.yaml#/components/responses/NodeUnavailable"}

components:
  schemas:
    Missing: {type: array, items: {type: string}, description: The names of the members that did not respond.}
    SlowRequests:
      type: object
      required: [threshold_ms, requests, missing]
      properties:
        threshold_ms: {$ref: "common.yaml#/components/schemas/Count", description: 0 means that none are kept.}
        requests: {type: array, items: {$ref: "#/components/schemas/SlowRequest"}}
        missing: {$ref: "#/components/schemas/Missing"}
    SlowRequest:
      type: object
      required: [time, node, request, client, agent, abandoned, total_ms, parts, why]
      properties:
        time: {$ref: "common.yaml#/components/schemas/Time", description: When the request ended.}
        node: {type: string}
        request: {type: string, examples: [PUT /kv/a]}
        key: {type: string}
        client: {type: string}
        agent: {type: string}
        abandoned: {type: boolean, description: The request ended without a response.}
        total_ms: {type: number}
        parts:
          type: array
          items: {type: object, required: [name, ms], properties: {name: {type: string}, ms: {type: number}}}
          description: The longest first.
        why: {type: string}
        log_index:
          $ref: "common.yaml#/components/schemas/Count"
          description: The entry of a write that was forwarded to the leader.
        at_leader:
          description: What that write waited for at the leader.
          type: object
          required: [node, parts]
          properties:
            node: {type: string}
            parts:
              type: array
              items: {type: object, required: [name, ms], properties: {name: {type: string}, ms: {type: number}}}
    Clients:
      type: object
      required: [window_seconds, clients, missing]
      properties:
        window_seconds: {$ref: "common.yaml#/components/schemas/Count"}
        clients: {type: array, items: {$ref: "#/components/schemas/ClientLoad"}}
        missing: {$ref: "#/components/schemas/Missing"}
    ClientLoad:
      description: The load of one user agent on one host against one node.
      type: object
      required: [address, agent, node, connections, requests_per_second, writes_per_second, bytes_per_second]
      properties:
        address: {type: string}
        agent: {type: string}
        node: {type: string}
        connections: {$ref: "common.yaml#/components/schemas/Count"}
        requests_per_second: {type: number}
        writes_per_second: {type: number}
        bytes_per_second: {type: number}
    RecentMetrics:
      type: object
      required: [interval_seconds, nodes, missing]
      properties:
        interval_seconds: {$ref: "common.yaml#/components/schemas/Count", description: The time between two samples.}
        nodes: {type: array, items: {$ref: "#/components/schemas/NodeSamples"}}
        missing: {$ref: "#/components/schemas/Missing"}
    NodeSamples:
      type: object
      required: [node, age_ms, series]
      properties:
        node: {type: string}
        age_ms:
          description: The age of each sample, the oldest first.
          type: array
          items: {$ref: "common.yaml#/components/schemas/Count"}
        series:
          description: >-
            For each series, one value for each sample, or null if it is unknown. Rates and quantiles cover the time
            since the previous sample. The set of series may change between releases.
          type: object
          additionalProperties: {type: array, items: {type: [number, "null"]}}
    Usage:
      type: object
      required: [revision, window_seconds, exact, prefixes, others]
      properties:
        revision: {$ref: "common.yaml#/components/schemas/Revision"}
        window_seconds:
          $ref: "common.yaml#/components/schemas/Count"
          description: The time in which growth is measured.
        exact: {type: boolean}
        prefixes: {type: array, items: {$ref: "#/components/schemas/Share"}}
        others:
          oneOf: [{$ref: "#/components/schemas/Share"}, {type: "null"}]
          description: The sum of the prefixes that are not listed.
    Share:
      type: object
      required: [keys, bytes, history_bytes, growth_bytes]
      properties:
        prefix: {$ref: "common.yaml#/components/schemas/KeyPrefix"}
        keys: {$ref: "common.yaml#/components/schemas/Count"}
        bytes: {$ref: "common.yaml#/components/schemas/Count"}
        history_bytes: {$ref: "common.yaml#/components/schemas/Count"}
        growth_bytes: {type: integer, format: int64}
    Writers:
      type: object
      required: [writers, unknown, missing]
      properties:
        writers: {type: array, items: {$ref: "#/components/schemas/Writer"}}
        unknown:
          description: The revisions whose writer no member remembers.
          type: array
          items:
            type: object
            required: [revision, why]
            properties:
              revision: {$ref: "common.yaml#/components/schemas/Revision"}
              why: {type: string}
        deleted: {type: boolean, description: "With `key`: its last change deleted it."}
        missing: {$ref: "#/components/schemas/Missing"}
    Writer:
      type: object
      required: [revision, time, node, client, agent]
      properties:
        revision: {$ref: "common.yaml#/components/schemas/Revision"}
        time: {$ref: "common.yaml#/components/schemas/Time"}
        node: {type: string}
        client: {type: string}
        agent: {type: string}
        user: {type: string, description: "The name of the user, if the client was authenticated."}
        revoked: {$ref: "common.yaml#/components/schemas/LeaseId", description: The lease that the request revoked.}
    Level: {type: string, enum: [error, warn, info, debug, trace]}
    NewLogLevel:
      additionalProperties: false
      type: object
      required: [level]
      properties: {level: {$ref: "#/components/schemas/Level"}}
    LogLevel:
      type: object
      required: [node, level]
      properties:
        node: {type: string}
        level: {$ref: "#/components/schemas/Level"}
        before: {$ref: "#/components/schemas/Level"}
