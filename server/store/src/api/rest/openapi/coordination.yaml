paths:
  /txn:
    post:
      operationId: transact
      tags: [coordination]
      summary: Check conditions and run operations, in one revision
      description: A transaction that exceeds the work budget of `/cluster/limits` gets `too-large`, and is not applied.
      parameters: [{$ref: "common.yaml#/components/parameters/IdempotencyKey"}]
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/Txn"}
            example:
              if: [{key: counter, exists: false}]
              then: [{put: {key: counter, value: 1}}, {delete: {prefix: tmp/}}]
              else: [{get: {key: counter}}]
      responses:
        "200":
          description: One of the branches was executed.
          headers: &replayed {Idempotency-Replayed: {$ref: "common.yaml#/components/headers/Replayed"}}
          content:
            application/json:
              schema: {$ref: "#/components/schemas/TxnDone"}
              example: {revision: 43, succeeded: true, results: [{put: {}}, {delete: {count: 0}}]}
        "400": {$ref: "problems.yaml#/components/responses/BadKey"}
        "401": {$ref: "problems.yaml#/components/responses/Unauthenticated"}
        "403": {$ref: "problems.yaml#/components/responses/Forbidden"}
        "404": {$ref: "problems.yaml#/components/responses/LeaseNotFound"}
        "409": {$ref: "problems.yaml#/components/responses/AnswerNotKept"}
        "413": {$ref: "problems.yaml#/components/responses/TooLarge"}
        "414": {$ref: "problems.yaml#/components/responses/UriTooLong"}
        "422": {$ref: "problems.yaml#/components/responses/IdempotencyKeyReused"}
        "429": {$ref: "problems.yaml#/components/responses/TooManyLogins"}
        "431": {$ref: "problems.yaml#/components/responses/HeadersTooLarge"}
        "500": {$ref: "problems.yaml#/components/responses/StorageOrInternal"}
        "503": {$ref: "problems.yaml#/components/responses/ClusterUnavailable"}
        "504": {$ref: "problems.yaml#/components/responses/OutcomeUnknown"}
        "507": {$ref: "problems.yaml#/components/responses/DiskFull"}

  /watch:
    get:
      operationId: watch
      tags: [coordination]
      summary: Watch a key, a prefix or all keys
      description: >-
        The response is an endless stream: server-sent events if `Accept` has `text/event-stream`, otherwise one JSON
        object per line. A client of JSON lines resumes after the last complete revision, which is that of a `progress`
        message or of an event with `last`.
      parameters:
        - name: key
          in: query
          description: Only this key. Not together with `prefix`.
          schema: {type: string, minLength: 1}
        - {$ref: "common.yaml#/components/parameters/Prefix"}
        - name: from_revision
          in: query
          description: The first revision to send. Without it the watch begins with the next write.
          schema: {type: integer, format: int64, minimum: 1}
        - name: prev
          in: query
          description: Also send each key's previous state.
          schema: {type: boolean, default: false}
        - name: Last-Event-ID
          in: header
          description: Resume after the event with this id. Overrides `from_revision`.
          schema: {type: string, pattern: '^[0-9]{1,18}(\.[0-9]{1,9})?$'}
      responses:
        "200":
          description: The messages. The schema describes one message.
          content:
            application/x-ndjson:
              schema: {$ref: "#/components/schemas/WatchMessage"}
              example: {type: watching, revision: 42, current: 42}
            text/event-stream:
              schema:
                type: object
                required: [data]
                properties:
                  event: {type: string, const: message}
                  id: {type: string}
                  data:
                    type: string
                    contentMediaType: application/json
                    contentSchema: {$ref: "#/components/schemas/WatchMessage"}
        "400": {$ref: "problems.yaml#/components/responses/BadKeyOrRevision"}
        "401": {$ref: "problems.yaml#/components/responses/Unauthenticated"}
        "403": {$ref: "problems.yaml#/components/responses/Forbidden"}
        "410": {$ref: "problems.yaml#/components/responses/Compacted"}
        "413": {$ref: "problems.yaml#/components/responses/TooLarge"}
        "414": {$ref: "problems.yaml#/components/responses/UriTooLong"}
        "429": {$ref: "problems.yaml#/components/responses/TooManyLogins"}
        "431": {$ref: "problems.yaml#/components/responses/HeadersTooLarge"}
        "500": {$ref: "problems.yaml#/components/responses/StorageOrInternal"}
        "503": {$ref: "problems.yaml#/components/responses/ClusterUnavailable"}
        "507": {$ref: "problems.yaml#/components/responses/DiskFull"}

  /leases:
    get:
      operationId: listLeases
      tags: [coordination]
      summary: List the leases
      description: With authentication, only the leases whose keys the user may all read.
      parameters:
        - {$ref: "common.yaml#/components/parameters/Limit"}
        - name: after
          in: query
          description: The `next` of the previous page.
          schema: {$ref: "common.yaml#/components/schemas/LeaseId"}
      responses:
        "200":
          description: A page.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/LeasePage"}
              example: {leases: [{id: 694d7f3b2a10c805, ttl: 60, remaining: 41}], next: null}
        "400": {$ref: "problems.yaml#/components/responses/BadQuery"}
        "401": {$ref: "problems.yaml#/components/responses/Unauthenticated"}
        "403": {$ref: "problems.yaml#/components/responses/Forbidden"}
        "414": {$ref: "problems.yaml#/components/responses/UriTooLong"}
        "429": {$ref: "problems.yaml#/components/responses/TooManyLogins"}
        "431": {$ref: "problems.yaml#/components/responses/HeadersTooLarge"}
        "500": {$ref: "problems.yaml#/components/responses/StorageOrInternal"}
        "503": {$ref: "problems.yaml#/components/responses/ClusterUnavailable"}
        "507": {$ref: "problems.yaml#/components/responses/DiskFull"}
    post:
      operationId: grantLease
      tags: [coordination]
      summary: Create a lease
      parameters: [{$ref: "common.yaml#/components/parameters/IdempotencyKey"}]
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/NewLease"}, example: {ttl: 60}}}
      responses:
        "200": &granted
          description: The lease expires in `ttl` seconds.
          headers: *replayed
          content:
            application/json: {schema: {$ref: "#/components/schemas/Grant"}, example: {id: 694d7f3b2a10c805, ttl: 60}}
        "400": {$ref: "problems.yaml#/components/responses/BadQuery"}
        "401": {$ref: "problems.yaml#/components/responses/Unauthenticated"}
        "403": {$ref: "problems.yaml#/components/responses/Forbidden"}
        "409": {$ref: "problems.yaml#/components/responses/AnswerNotKept"}
        "413": {$ref: "problems.yaml#/components/responses/TooLarge"}
        "414": {$ref: "problems.yaml#/components/responses/UriTooLong"}
        "422": {$ref: "problems.yaml#/components/responses/IdempotencyKeyReused"}
        "429": {$ref: "problems.yaml#/components/responses/TooManyLogins"}
        "431": {$ref: "problems.yaml#/components/responses/HeadersTooLarge"}
        "500": {$ref: "problems.yaml#/components/responses/StorageOrInternal"}
        "503": {$ref: "problems.yaml#/components/responses/ClusterUnavailable"}
        "504": {$ref: "problems.yaml#/components/responses/OutcomeUnknown"}
        "507": {$ref: "problems.yaml#/components/responses/DiskFull"}

  /leases/{id}:
    get:
      operationId: getLease
      tags: [coordination]
      summary: Show a lease and its keys
      parameters: [{$ref: "#/components/parameters/LeaseId"}]
      responses:
        "200":
          description: The lease.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Lease"}
              example: {id: 694d7f3b2a10c805, ttl: 60, remaining: 41, keys: [workers/a]}
        "400": {$ref: "problems.yaml#/components/responses/BadQuery"}
        "401": {$ref: "problems.yaml#/components/responses/Unauthenticated"}
        "403": {$ref: "problems.yaml#/components/responses/Forbidden"}
        "404": {$ref: "problems.yaml#/components/responses/LeaseNotFound"}
        "413": {$ref: "problems.yaml#/components/responses/TooLarge"}
        "414": {$ref: "problems.yaml#/components/responses/UriTooLong"}
        "429": {$ref: "problems.yaml#/components/responses/TooManyLogins"}
        "431": {$ref: "problems.yaml#/components/responses/HeadersTooLarge"}
        "500": {$ref: "problems.yaml#/components/responses/StorageOrInternal"}
        "503": {$ref: "problems.yaml#/components/responses/ClusterUnavailable"}
        "507": {$ref: "problems.yaml#/components/responses/DiskFull"}
    delete:
      operationId: revokeLease
      tags: [coordination]
      summary: Revoke a lease and delete its keys
      parameters: &ofLease
        - {$ref: "#/components/parameters/LeaseId"}
        - {$ref: "common.yaml#/components/parameters/IdempotencyKey"}
      responses:
        "200":
          description: The lease is revoked.
          headers: *replayed
          content: {application/json: {schema: {$ref: "#/components/schemas/Revoked"}, example: {revision: 44}}}
        "400": {$ref: "problems.yaml#/components/responses/BadQuery"}
        "401": {$ref: "problems.yaml#/components/responses/Unauthenticated"}
        "403": {$ref: "problems.yaml#/components/responses/Forbidden"}
        "404": {$ref: "problems.yaml#/components/responses/LeaseNotFound"}
        "409": {$ref: "problems.yaml#/components/responses/AnswerNotKept"}
        "413": {$ref: "problems.yaml#/components/responses/TooLarge"}
        "414": {$ref: "problems.yaml#/components/responses/UriTooLong"}
        "422": {$ref: "problems.yaml#/components/responses/IdempotencyKeyReused"}
        "429": {$ref: "problems.yaml#/components/responses/TooManyLogins"}
        "431": {$ref: "problems.yaml#/components/responses/HeadersTooLarge"}
        "500": {$ref: "problems.yaml#/components/responses/StorageOrInternal"}
        "503": {$ref: "problems.yaml#/components/responses/ClusterUnavailable"}
        "504": {$ref: "problems.yaml#/components/responses/OutcomeUnknown"}
        "507": {$ref: "problems.yaml#/components/responses/DiskFull"}

  /leases/{id}/renew:
    post:
      operationId: renewLease
      tags: [coordination]
      summary: Renew a lease
      description: >-
        Every request renews the lease, even if it repeats an `Idempotency-Key`. With authentication, requires write
        permission on all keys of the lease.
      parameters: *ofLease
      responses:
        "200": *granted
        "400": {$ref: "problems.yaml#/components/responses/BadQuery"}
        "401": {$ref: "problems.yaml#/components/responses/Unauthenticated"}
        "403": {$ref: "problems.yaml#/components/responses/Forbidden"}
        "404": {$ref: "problems.yaml#/components/responses/LeaseNotFound"}
        "409": {$ref: "problems.yaml#/components/responses/AnswerNotKept"}
        "413": {$ref: "problems.yaml#/components/responses/TooLarge"}
        "414": {$ref: "problems.yaml#/components/responses/UriTooLong"}
        "422": {$ref: "problems.yaml#/components/responses/IdempotencyKeyReused"}
        "429": {$ref: "problems.yaml#/components/responses/TooManyLogins"}
        "431": {$ref: "problems.yaml#/components/responses/HeadersTooLarge"}
        "500": {$ref: "problems.yaml#/components/responses/StorageOrInternal"}
        "503": {$ref: "problems.yaml#/components/responses/ClusterUnavailable"}
        "504": {$ref: "problems.yaml#/components/responses/OutcomeUnknown"}
        "507": {$ref: "problems.yaml#/components/responses/DiskFull"}

  /locks/{name}:
    get:
      operationId: getLock
      tags: [coordination]
      summary: Show who holds a lock
      parameters: [{$ref: "#/components/parameters/LockName"}]
      responses:
        "200":
          description: The lock.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Lock"}
              example: {name: jobs, holder: null, waiting: 0, revision: 42}
        "400": {$ref: "problems.yaml#/components/responses/BadKey"}
        "401": {$ref: "problems.yaml#/components/responses/Unauthenticated"}
        "403": {$ref: "problems.yaml#/components/responses/Forbidden"}
        "413": {$ref: "problems.yaml#/components/responses/TooLarge"}
        "414": {$ref: "problems.yaml#/components/responses/UriTooLong"}
        "429": {$ref: "problems.yaml#/components/responses/TooManyLogins"}
        "431": {$ref: "problems.yaml#/components/responses/HeadersTooLarge"}
        "500": {$ref: "problems.yaml#/components/responses/StorageOrInternal"}
        "503": {$ref: "problems.yaml#/components/responses/ClusterUnavailable"}
        "507": {$ref: "problems.yaml#/components/responses/DiskFull"}
    post:
      operationId: acquireLock
      tags: [coordination]
      summary: Wait for a lock
      description: >-
        The lock is held until it is released or its lease ends. To fence a write, send it in a transaction with the
        condition that the `create_revision` of `key` equals the `token`.
      parameters:
        - {$ref: "#/components/parameters/LockName"}
        - {$ref: "common.yaml#/components/parameters/IdempotencyKey"}
      requestBody:
        content:
          application/json:
            schema: {$ref: "#/components/schemas/LockRequest"}
            example: {ttl: 60, wait: 10, holder: worker-1}
      responses:
        "200":
          description: The client holds the lock.
          headers: *replayed
          content:
            application/json:
              schema: {$ref: "#/components/schemas/LockHeld"}
              example: {name: jobs, key: jobs/694d7f3b2a10c805, lease: 694d7f3b2a10c805, ttl: 60, token: 43}
        "400": {$ref: "problems.yaml#/components/responses/BadKey"}
        "401": {$ref: "problems.yaml#/components/responses/Unauthenticated"}
        "403": {$ref: "problems.yaml#/components/responses/Forbidden"}
        "404": {$ref: "problems.yaml#/components/responses/LeaseNotFound"}
        "409": {$ref: "problems.yaml#/components/responses/LockConflict"}
        "413": {$ref: "problems.yaml#/components/responses/TooLarge"}
        "414": {$ref: "problems.yaml#/components/responses/UriTooLong"}
        "422": {$ref: "problems.yaml#/components/responses/IdempotencyKeyReused"}
        "429": {$ref: "problems.yaml#/components/responses/TooManyLogins"}
        "431": {$ref: "problems.yaml#/components/responses/HeadersTooLarge"}
        "500": {$ref: "problems.yaml#/components/responses/StorageOrInternal"}
        "503": {$ref: "problems.yaml#/components/responses/ClusterUnavailable"}
        "504": {$ref: "problems.yaml#/components/responses/OutcomeUnknown"}
        "507": {$ref: "problems.yaml#/components/responses/DiskFull"}
    delete:
      operationId: releaseLock
      tags: [coordination]
      summary: Release a lock
      parameters:
        - {$ref: "#/components/parameters/LockName"}
        - name: token
          in: query
          required: true
          description: The holder's fencing token.
          schema: {type: integer, format: int64, minimum: 1}
          example: 43
        - {$ref: "common.yaml#/components/parameters/IdempotencyKey"}
      responses:
        "200":
          description: The token no longer holds the lock.
          headers: *replayed
          content:
            application/json:
              schema: {$ref: "#/components/schemas/LockReleased"}
              example: {revision: 44, released: true}
        "400": {$ref: "problems.yaml#/components/responses/BadKey"}
        "401": {$ref: "problems.yaml#/components/responses/Unauthenticated"}
        "403": {$ref: "problems.yaml#/components/responses/Forbidden"}
        "409": {$ref: "problems.yaml#/components/responses/AnswerNotKept"}
        "413": {$ref: "problems.yaml#/components/responses/TooLarge"}
        "414": {$ref: "problems.yaml#/components/responses/UriTooLong"}
        "422": {$ref: "problems.yaml#/components/responses/IdempotencyKeyReused"}
        "429": {$ref: "problems.yaml#/components/responses/TooManyLogins"}
        "431": {$ref: "problems.yaml#/components/responses/HeadersTooLarge"}
        "500": {$ref: "problems.yaml#/components/responses/StorageOrInternal"}
        "503": {$ref: "problems.yaml#/components/responses/ClusterUnavailable"}
        "504": {$ref: "problems.yaml#/components/responses/OutcomeUnknown"}
        "507": {$ref: "problems.yaml#/components/responses/DiskFull"}

components:
  parameters:
    LeaseId: {name: id, in: path, required: true, schema: {$ref: "common.yaml#/components/schemas/LeaseId"}}
    LockName:
      name: name
      in: path
      required: true
      description: Encoded like a key.
      schema: {type: string, minLength: 1}
      example: jobs

  schemas:
    Txn:
      additionalProperties: false
      type: object
      properties:
        if: {type: array, items: {$ref: "#/components/schemas/Condition"}}
        then: {type: array, items: {$ref: "#/components/schemas/Operation"}, description: Runs if all conditions hold.}
        else: {type: array, items: {$ref: "#/components/schemas/Operation"}}
    Condition:
      description: >-
        Has exactly one of `mod_revision`, `create_revision`, `version`, `value`, `value_base64`, `lease` and `exists`.
      additionalProperties: false
      type: object
      required: [key]
      properties:
        key: {$ref: "common.yaml#/components/schemas/KeyPrefix"}
        prefix: {type: boolean, description: The condition must hold for all keys that begin with `key`.}
        op:
          type: string
          enum: ["==", "!=", "<", ">"]
          x-enum-varnames: [Equal, NotEqual, Less, Greater]
          description: The default is `==`. `<` and `>` order values as bytes, so they reject a number as `value`.
        mod_revision: {$ref: "common.yaml#/components/schemas/Revision"}
        create_revision: {$ref: "common.yaml#/components/schemas/Revision"}
        version: {$ref: "common.yaml#/components/schemas/Count"}
        value: {$ref: "common.yaml#/components/schemas/Document"}
        value_base64: {$ref: "common.yaml#/components/schemas/Base64"}
        lease: {$ref: "common.yaml#/components/schemas/LeaseId", description: '"0" means none.'}
        exists: {type: boolean}
    Operation:
      additionalProperties: false
      minProperties: 1
      maxProperties: 1
      type: object
      properties:
        get:
          description: Has `key` or `prefix`.
          additionalProperties: false
          type: object
          properties:
            key: {$ref: "common.yaml#/components/schemas/Key"}
            prefix: {$ref: "common.yaml#/components/schemas/KeyPrefix"}
            limit: {type: integer, minimum: 1, maximum: 1000}
        put:
          description: Has `value` or `value_base64`.
          additionalProperties: false
          type: object
          required: [key]
          properties:
            key: {$ref: "common.yaml#/components/schemas/Key"}
            value: {$ref: "common.yaml#/components/schemas/Document"}
            value_base64: {$ref: "common.yaml#/components/schemas/Base64"}
            lease: {$ref: "common.yaml#/components/schemas/LeaseId"}
        delete:
          description: Has `key` or `prefix`.
          additionalProperties: false
          type: object
          properties:
            key: {$ref: "common.yaml#/components/schemas/Key"}
            prefix: {$ref: "common.yaml#/components/schemas/KeyPrefix"}
            all: {type: boolean, description: Must be true if the prefix is empty.}
    TxnDone:
      type: object
      required: [revision, succeeded, results]
      properties:
        revision: {$ref: "common.yaml#/components/schemas/Revision"}
        succeeded: {type: boolean, description: Whether the conditions held.}
        results:
          type: array
          items: {$ref: "#/components/schemas/OperationDone"}
          description: One for each operation of the branch.
    OperationDone:
      minProperties: 1
      maxProperties: 1
      type: object
      properties:
        get:
          type: object
          required: [items, count, more]
          properties:
            items: {type: array, items: {$ref: "common.yaml#/components/schemas/Item"}}
            count:
              $ref: "common.yaml#/components/schemas/Count"
              description: The number of keys regardless of the limit.
            more: {type: boolean}
        put: {type: object}
        delete: {type: object, required: [count], properties: {count: {$ref: "common.yaml#/components/schemas/Count"}}}
    WatchMessage:
      oneOf:
        - {$ref: "#/components/schemas/WatchBegun"}
        - {$ref: "common.yaml#/components/schemas/PutEvent"}
        - {$ref: "common.yaml#/components/schemas/DeleteEvent"}
        - {$ref: "#/components/schemas/WatchProgress"}
        - {$ref: "#/components/schemas/WatchFailed"}
    WatchBegun:
      description: The first message.
      type: object
      required: [type, revision, current]
      properties:
        type: {type: string, const: watching}
        revision: {$ref: "common.yaml#/components/schemas/Revision", description: Events start after this revision.}
        current: {$ref: "common.yaml#/components/schemas/Revision"}
    WatchProgress:
      description: Sent every few seconds while the watch is idle.
      type: object
      required: [type, revision]
      properties:
        type: {type: string, const: progress}
        revision:
          $ref: "common.yaml#/components/schemas/Revision"
          description: All events up to this revision were sent.
    WatchFailed:
      description: The last message.
      type: object
      required: [type, problem]
      properties:
        type: {type: string, const: error}
        problem: {$ref: "problems.yaml#/components/schemas/Problem"}
    NewLease:
      additionalProperties: false
      type: object
      required: [ttl]
      properties: {ttl: {$ref: "common.yaml#/components/schemas/Ttl"}}
    Grant:
      type: object
      required: [id, ttl]
      properties:
        id: {$ref: "common.yaml#/components/schemas/LeaseId"}
        ttl: {$ref: "common.yaml#/components/schemas/Ttl"}
    Revoked:
      type: object
      required: [revision]
      properties: {revision: {$ref: "common.yaml#/components/schemas/Revision"}}
    Lease:
      type: object
      required: [id, ttl, remaining]
      properties:
        id: {$ref: "common.yaml#/components/schemas/LeaseId"}
        ttl: {$ref: "common.yaml#/components/schemas/Ttl"}
        remaining: {$ref: "common.yaml#/components/schemas/Count", description: Seconds until the lease expires.}
        keys: {type: array, items: {$ref: "common.yaml#/components/schemas/Key"}, description: Not in a list of leases.}
    LeasePage:
      type: object
      required: [leases, next]
      properties:
        leases: {type: array, items: {$ref: "#/components/schemas/Lease"}}
        next: {type: [string, "null"], description: The `after` of the next page. Null on the last page.}
    LockRequest:
      description: Has `lease`, which the client renews, or `ttl` for a new lease. With neither, `ttl` is 60.
      additionalProperties: false
      type: object
      properties:
        lease: {$ref: "common.yaml#/components/schemas/LeaseId"}
        ttl: {$ref: "common.yaml#/components/schemas/Ttl"}
        wait:
          type: number
          minimum: 0
          maximum: 31536000
          description: Seconds to wait. 0 does not wait. The default is no limit.
        holder: {type: string, maxLength: 1024, description: A label that other clients can see.}
    LockHeld:
      type: object
      required: [name, key, lease, ttl, token]
      properties:
        name: {$ref: "common.yaml#/components/schemas/Key"}
        key: {$ref: "common.yaml#/components/schemas/Key", description: Exists while the lock is held.}
        lease: {$ref: "common.yaml#/components/schemas/LeaseId"}
        ttl: {$ref: "common.yaml#/components/schemas/Ttl"}
        token:
          $ref: "common.yaml#/components/schemas/Revision"
          description: The fencing token, which increases with each holder.
    Lock:
      type: object
      required: [name, holder, waiting, revision]
      properties:
        name: {$ref: "common.yaml#/components/schemas/Key"}
        holder: {oneOf: [{$ref: "#/components/schemas/LockHolder"}, {type: "null"}]}
        waiting: {$ref: "common.yaml#/components/schemas/Count"}
        revision: {$ref: "common.yaml#/components/schemas/Revision"}
    LockHolder:
      type: object
      required: [key, lease, token, holder]
      properties:
        key: {$ref: "common.yaml#/components/schemas/Key"}
        lease: {$ref: "common.yaml#/components/schemas/LeaseId"}
        token: {$ref: "common.yaml#/components/schemas/Revision"}
        holder: {type: string}
    LockReleased:
      type: object
      required: [revision, released]
      properties:
        revision: {$ref: "common.yaml#/components/schemas/Revision"}
        released: {type: boolean, description: Whether this request released the lock.}
