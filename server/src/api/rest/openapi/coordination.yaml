paths:
  /txn:
    post:
      operationId: transact
      tags: [coordination]
      summary: Check conditions and run operations, in one revision
      description: A transaction that exceeds the work budget of `/cluster/limits` gets `too-large`, and is not applied.
      parameters: [{$ref: parameters/IdempotencyKey}]
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: schemas/Txn}
            example:
              if: [{key: counter, exists: false}]
              then: [{put: {key: counter, value: 1}}, {delete: {prefix: tmp/}}]
              else: [{get: {key: counter}}]
      problems: [once, key, lease-not-found]
      responses:
        200:
          description: One of the branches has run.
          headers: &replayed {Idempotency-Replayed: {$ref: headers/Replayed}}
          content:
            application/json:
              schema: {$ref: schemas/TxnDone}
              example: {revision: 43, succeeded: true, results: [{put: {}}, {delete: {count: 0}}]}

  /watch:
    get:
      operationId: watch
      tags: [coordination]
      summary: Follow the changes of a key, of a prefix, or of all keys
      description: |
        The answer has no end. It is server-sent events if `Accept` has `text/event-stream`, and else one JSON object in each line.
        A client of lines resumes behind the last revision that is complete: that of `progress`, or of an event with `last`.
      parameters:
        - {name: key, in: query, description: Only this key. Not together with `prefix`., schema: {type: string, minLength: 1}}
        - {$ref: parameters/Prefix}
        - name: from_revision
          in: query
          description: The first revision to send. Without it the watch begins with the next write.
          schema: {type: integer, format: int64, minimum: 1}
        - {name: prev, in: query, description: Also send each key as it was before., schema: {type: boolean, default: false}}
        - name: Last-Event-ID
          in: header
          description: Resume behind the event with this id. It replaces `from_revision`.
          schema: {type: string, pattern: '^[0-9]{1,18}(\.[0-9]{1,9})?$'}
      problems: [read, key, invalid-query, revision]
      responses:
        200:
          description: The messages. The schema is that of one of them.
          content:
            application/x-ndjson:
              schema: {$ref: schemas/WatchMessage}
              example: {type: watching, revision: 42, current: 42}
            text/event-stream:
              schema:
                properties:
                  event?: {type: string, const: message}
                  id?: {type: string}
                  data: {type: string, contentMediaType: application/json, contentSchema: {$ref: schemas/WatchMessage}}

  /leases:
    get:
      operationId: listLeases
      tags: [coordination]
      summary: List the leases
      description: With authentication, only the leases whose keys the user may all read.
      parameters:
        - {$ref: parameters/Limit}
        - {name: after, in: query, description: The `next` of the page before., schema: {$ref: schemas/LeaseId}}
      problems: [read, invalid-query]
      responses:
        200:
          description: A page.
          content:
            application/json:
              schema: {$ref: schemas/LeasePage}
              example: {leases: [{id: 694d7f3b2a10c805, ttl: 60, remaining: 41}], next: null}
    post:
      operationId: grantLease
      tags: [coordination]
      summary: Create a lease
      parameters: [{$ref: parameters/IdempotencyKey}]
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: schemas/NewLease}, example: {ttl: 60}}}
      problems: [once]
      responses:
        200: &granted
          description: The lease lives for `ttl` seconds from now on.
          headers: *replayed
          content: {application/json: {schema: {$ref: schemas/Grant}, example: {id: 694d7f3b2a10c805, ttl: 60}}}

  /leases/{id}:
    get:
      operationId: getLease
      tags: [coordination]
      summary: Show a lease and its keys
      parameters: [{$ref: parameters/LeaseId}]
      problems: [read, invalid-query, lease-not-found, too-large]
      responses:
        200:
          description: The lease.
          content:
            application/json:
              schema: {$ref: schemas/Lease}
              example: {id: 694d7f3b2a10c805, ttl: 60, remaining: 41, keys: [workers/a]}
    delete:
      operationId: revokeLease
      tags: [coordination]
      summary: End a lease, and delete its keys
      parameters: &ofLease [{$ref: parameters/LeaseId}, {$ref: parameters/IdempotencyKey}]
      problems: [once, lease-not-found]
      responses:
        200:
          description: The lease has ended.
          headers: *replayed
          content: {application/json: {schema: {$ref: schemas/Revoked}, example: {revision: 44}}}

  /leases/{id}/renew:
    post:
      operationId: renewLease
      tags: [coordination]
      summary: Let the time of a lease begin again
      description: With authentication, it needs write permission on all keys of the lease.
      parameters: *ofLease
      problems: [once, lease-not-found]
      responses: {200: *granted}

  /locks/{name}:
    get:
      operationId: getLock
      tags: [coordination]
      summary: Show who holds a lock
      parameters: [{$ref: parameters/LockName}]
      problems: [read, key, invalid-query]
      responses:
        200:
          description: The lock.
          content: {application/json: {schema: {$ref: schemas/Lock}, example: {name: jobs, holder: null, waiting: 0, revision: 42}}}
    post:
      operationId: acquireLock
      tags: [coordination]
      summary: Wait for a lock
      description: >
        The lock is held until it is released, or its lease ends. To fence a write, send it in a transaction with the condition that the
        `create_revision` of `key` is the `token`.
      parameters: [{$ref: parameters/LockName}, {$ref: parameters/IdempotencyKey}]
      requestBody:
        content: {application/json: {schema: {$ref: schemas/LockRequest}, example: {ttl: 60, wait: 10, holder: worker-1}}}
      problems: [once, key, locked, lease-not-found]
      responses:
        200:
          description: The client holds the lock.
          headers: *replayed
          content:
            application/json:
              schema: {$ref: schemas/LockHeld}
              example: {name: jobs, key: jobs/694d7f3b2a10c805, lease: 694d7f3b2a10c805, ttl: 60, token: 43}
    delete:
      operationId: releaseLock
      tags: [coordination]
      summary: Release a lock
      parameters:
        - {$ref: parameters/LockName}
        - {name: token, in: query, required: true, description: That of the holder., schema: {type: integer, format: int64, minimum: 1}, example: 43}
        - {$ref: parameters/IdempotencyKey}
      problems: [once, key]
      responses:
        200:
          description: This token does not hold the lock any more.
          headers: *replayed
          content: {application/json: {schema: {$ref: schemas/LockReleased}, example: {revision: 44, released: true}}}

components:
  parameters:
    LeaseId: {name: id, in: path, required: true, schema: {$ref: schemas/LeaseId}}
    LockName: {name: name, in: path, required: true, description: It is written like a key., schema: {type: string, minLength: 1}, example: jobs}

  schemas:
    Txn:
      additionalProperties: false
      properties:
        if?: {type: array, items: {$ref: schemas/Condition}}
        then?: {type: array, items: {$ref: schemas/Operation}, description: Runs if all conditions hold.}
        else?: {type: array, items: {$ref: schemas/Operation}}
    Condition:
      description: It has exactly one of `mod_revision`, `create_revision`, `version`, `value`, `value_base64`, `lease` and `exists`.
      additionalProperties: false
      properties:
        key: {$ref: schemas/KeyPrefix}
        prefix?: {type: boolean, description: The condition must hold for all keys that begin with `key`.}
        op?: {type: string, enum: ["==", "!=", "<", ">"], x-enum-varnames: [Equal, NotEqual, Less, Greater], description: The default is `==`.}
        mod_revision?: {$ref: schemas/Revision}
        create_revision?: {$ref: schemas/Revision}
        version?: {$ref: schemas/Count}
        value?: {$ref: schemas/Document}
        value_base64?: {$ref: schemas/Base64}
        lease?: {$ref: schemas/LeaseId, description: '"0" means none.'}
        exists?: {type: boolean}
    Operation:
      additionalProperties: false
      minProperties: 1
      maxProperties: 1
      properties:
        get?:
          description: It has `key` or `prefix`.
          additionalProperties: false
          properties:
            key?: {$ref: schemas/Key}
            prefix?: {$ref: schemas/KeyPrefix}
            limit?: {type: integer, minimum: 1, maximum: 1000}
        put?:
          description: It has `value` or `value_base64`.
          additionalProperties: false
          properties:
            key: {$ref: schemas/Key}
            value?: {$ref: schemas/Document}
            value_base64?: {$ref: schemas/Base64}
            lease?: {$ref: schemas/LeaseId}
        delete?:
          description: It has `key` or `prefix`.
          additionalProperties: false
          properties:
            key?: {$ref: schemas/Key}
            prefix?: {$ref: schemas/KeyPrefix}
            all?: {type: boolean, description: Must be true if the prefix is empty.}
    TxnDone:
      properties:
        revision: {$ref: schemas/Revision}
        succeeded: {type: boolean, description: Whether the conditions held.}
        results: {type: array, items: {$ref: schemas/OperationDone}, description: One for each operation of the branch.}
    OperationDone:
      minProperties: 1
      maxProperties: 1
      properties:
        get?:
          properties:
            items: {type: array, items: {$ref: schemas/Item}}
            count: {$ref: schemas/Count, description: How many keys there are without the limit.}
            more: {type: boolean}
        put?: {type: object}
        delete?: {properties: {count: {$ref: schemas/Count}}}

    WatchMessage:
      oneOf:
        - {$ref: schemas/WatchBegun}
        - {$ref: schemas/PutEvent}
        - {$ref: schemas/DeleteEvent}
        - {$ref: schemas/WatchProgress}
        - {$ref: schemas/WatchFailed}
    WatchBegun:
      description: The first message.
      properties:
        type: {type: string, const: watching}
        revision: {$ref: schemas/Revision, description: The events are later than this.}
        current: {$ref: schemas/Revision}
    WatchProgress:
      description: Comes every few seconds while nothing else does.
      properties:
        type: {type: string, const: progress}
        revision: {$ref: schemas/Revision, description: Everything up to this was sent.}
    WatchFailed:
      description: The last message.
      properties:
        type: {type: string, const: error}
        problem: {$ref: schemas/Problem}

    NewLease: {additionalProperties: false, properties: {ttl: {$ref: schemas/Ttl}}}
    Grant: {properties: {id: {$ref: schemas/LeaseId}, ttl: {$ref: schemas/Ttl}}}
    Revoked: {properties: {revision: {$ref: schemas/Revision}}}
    Lease:
      properties:
        id: {$ref: schemas/LeaseId}
        ttl: {$ref: schemas/Ttl}
        remaining: {$ref: schemas/Count, description: Seconds until it ends.}
        keys?: {type: array, items: {$ref: schemas/Key}, description: Not in a list of leases.}
    LeasePage:
      properties:
        leases: {type: array, items: {$ref: schemas/Lease}}
        next: {type: [string, "null"], description: Send it as `after` for the next page. It is null on the last page.}

    LockRequest:
      description: It has `lease`, which the client renews, or `ttl` for a new lease. Without both, `ttl` is 60.
      additionalProperties: false
      properties:
        lease?: {$ref: schemas/LeaseId}
        ttl?: {$ref: schemas/Ttl}
        wait?: {type: number, minimum: 0, maximum: 31536000, description: Seconds to wait. 0 only tries. Without it there is no limit.}
        holder?: {type: string, maxLength: 1024, description: A text that others see.}
    LockHeld:
      properties:
        name: {$ref: schemas/Key}
        key: {$ref: schemas/Key, description: It exists as long as the lock is held.}
        lease: {$ref: schemas/LeaseId}
        ttl: {$ref: schemas/Ttl}
        token: {$ref: schemas/Revision, description: The fencing token. It grows with each holder.}
    Lock:
      properties:
        name: {$ref: schemas/Key}
        holder: {oneOf: [{$ref: schemas/LockHolder}, {type: "null"}]}
        waiting: {$ref: schemas/Count}
        revision: {$ref: schemas/Revision}
    LockHolder:
      properties:
        key: {$ref: schemas/Key}
        lease: {$ref: schemas/LeaseId}
        token: {$ref: schemas/Revision}
        holder: {type: string}
    LockReleased:
      properties:
        revision: {$ref: schemas/Revision}
        released: {type: boolean, description: Whether this request has released it.}
