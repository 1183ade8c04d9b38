paths:
  /cluster/slow:
    get:
      operationId: listSlowRequests
      tags: [insight]
      summary: List the slow requests of all members, the newest first
      problems: [invalid-query]
      responses:
        200:
          description: The requests, and where their time went.
          content: {application/json: {schema: {$ref: schemas/SlowRequests}}}

  /cluster/clients:
    get:
      operationId: listClients
      tags: [insight]
      summary: List the clients of all members, the loudest first
      problems: [invalid-query]
      responses:
        200:
          description: The clients.
          content:
            application/json:
              schema: {$ref: schemas/Clients}
              example:
                window_seconds: 60
                clients:
                  - {address: 10.0.0.7, agent: curl/8.5.0, node: n1, connections: 1, requests_per_second: 2.5, writes_per_second: 0.5, bytes_per_second: 310.5}
                missing: []

  /cluster/usage:
    get:
      operationId: getUsage
      tags: [insight]
      summary: Show what is large and what grows, one level below a prefix
      parameters: [{$ref: parameters/Prefix}, {$ref: parameters/Consistency}]
      problems: [read, invalid-query]
      responses:
        200:
          description: The prefixes, the fastest growing first.
          content:
            application/json:
              schema: {$ref: schemas/Usage}
              example:
                revision: 812
                window_seconds: 600
                exact: true
                prefixes: [{prefix: jobs/, keys: 120, bytes: 48000, history_bytes: 91000, growth_bytes: 12000}]
                others: null

  /cluster/writers:
    get:
      operationId: listWriters
      tags: [insight]
      summary: Show who has changed a key last, or who has made some revisions
      parameters:
        - {name: key, in: query, description: Send this or `revisions`., schema: {type: string, minLength: 1}, example: greeting}
        - name: revisions
          in: query
          explode: false
          schema: {type: array, minItems: 1, maxItems: 1000, items: {type: integer, format: int64, minimum: 1}}
        - {$ref: parameters/Consistency}
      problems: [read, key, invalid-query, key-not-found]
      responses:
        200:
          description: The writers that a member remembers.
          content:
            application/json:
              schema: {$ref: schemas/Writers}
              example:
                writers: [{revision: 42, time: "2026-01-05T09:30:00.000Z", node: n1, client: "10.0.0.7:51234", agent: curl/8.5.0}]
                unknown: []
                missing: []

  /cluster/log-level:
    get:
      operationId: getLogLevel
      tags: [insight]
      summary: Show the log level of this node
      problems: [invalid-query, not-found]
      responses:
        200: &level
          description: The level.
          content: {application/json: {schema: {$ref: schemas/LogLevel}, example: {node: n1, level: info}}}
    put:
      operationId: setLogLevel
      tags: [insight]
      summary: Change the log level of this node, until it restarts
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: schemas/NewLogLevel}, example: {level: debug}}}
      problems: [invalid-query, not-found, too-large]
      responses: {200: *level}

components:
  schemas:
    Missing: {type: array, items: {type: string}, description: The names of the members that did not answer.}
    SlowRequests:
      properties:
        threshold_ms: {$ref: schemas/Count, description: 0 means that none are kept.}
        requests: {type: array, items: {$ref: schemas/SlowRequest}}
        missing: {$ref: schemas/Missing}
    SlowRequest:
      properties:
        time: {$ref: schemas/Time, description: When it ended.}
        node: {type: string}
        request: {type: string, examples: [PUT /kv/a]}
        key?: {type: string}
        client: {type: string}
        agent: {type: string}
        abandoned: {type: boolean, description: It ended without an answer.}
        total_ms: {type: number}
        parts: {type: array, items: {properties: {name: {type: string}, ms: {type: number}}}, description: The longest first.}
        why: {type: string}
        log_index?: {$ref: schemas/Count, description: The entry of a write that was forwarded to the leader.}
        at_leader?:
          description: What that write waited for at the leader.
          properties:
            node: {type: string}
            parts: {type: array, items: {properties: {name: {type: string}, ms: {type: number}}}}
    Clients:
      properties:
        window_seconds: {$ref: schemas/Count}
        clients: {type: array, items: {$ref: schemas/ClientLoad}}
        missing: {$ref: schemas/Missing}
    ClientLoad:
      description: What one program on one host asks of one node.
      properties:
        address: {type: string}
        agent: {type: string}
        node: {type: string}
        connections: {$ref: schemas/Count}
        requests_per_second: {type: number}
        writes_per_second: {type: number}
        bytes_per_second: {type: number}
    Usage:
      properties:
        revision: {$ref: schemas/Revision}
        window_seconds: {$ref: schemas/Count, description: The time in which growth is measured.}
        exact: {type: boolean}
        prefixes: {type: array, items: {$ref: schemas/Share}}
        others: {oneOf: [{$ref: schemas/Share}, {type: "null"}], description: The sum of the prefixes that are not listed.}
    Share:
      properties:
        prefix?: {$ref: schemas/KeyPrefix}
        keys: {$ref: schemas/Count}
        bytes: {$ref: schemas/Count}
        history_bytes: {$ref: schemas/Count}
        growth_bytes: {type: integer, format: int64}
    Writers:
      properties:
        writers: {type: array, items: {$ref: schemas/Writer}}
        unknown:
          description: The revisions whose writer no member remembers.
          type: array
          items: {properties: {revision: {$ref: schemas/Revision}, why: {type: string}}}
        deleted?: {type: boolean, description: "With `key`: its last change deleted it."}
        missing: {$ref: schemas/Missing}
    Writer:
      properties:
        revision: {$ref: schemas/Revision}
        time: {$ref: schemas/Time}
        node: {type: string}
        client: {type: string}
        agent: {type: string}
        revoked?: {$ref: schemas/LeaseId, description: The request was to end this lease.}
    Level: {type: string, enum: [error, warn, info, debug, trace]}
    NewLogLevel: {additionalProperties: false, properties: {level: {$ref: schemas/Level}}}
    LogLevel:
      properties:
        node: {type: string}
        level: {$ref: schemas/Level}
        before?: {$ref: schemas/Level}
