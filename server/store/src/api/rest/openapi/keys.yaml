paths:
  /kv:
    get:
      operationId: listKeys
      tags: [keys]
      summary: List keys and values, in the order of the keys
      parameters:
        - {$ref: "common.yaml#/components/parameters/Prefix"}
        - name: limit
          in: query
          description: The maximum number of keys and prefixes. `all` streams everything at one revision.
          schema: {anyOf: [{type: integer, minimum: 1, maximum: 1000}, {type: string, const: all}], default: 100}
        - {name: after, in: query, description: The `next` of the previous page., schema: {type: string}}
        - name: revision
          in: query
          description: >-
            Read the store at this revision. With a revision or `now`, all pages of the listing have the same revision.
          schema: {anyOf: [{type: integer, format: int64, minimum: 1}, {type: string, const: now}]}
        - {name: keys_only, in: query, description: Leave out the values., schema: {type: boolean, default: false}}
        - name: delimiter
          in: query
          description: Keys that contain this after the prefix are grouped into `prefixes`, like folders.
          schema: {type: string, minLength: 1}
          example: /
        - {$ref: "common.yaml#/components/parameters/Consistency"}
      responses:
        "200":
          description: A page.
          headers: &read
            quorate-revision: {$ref: "#/components/headers/Revision"}
            quorate-consistency: {$ref: "#/components/headers/Consistency"}
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Page"}
              example:
                revision: 42
                items: [{key: config/db, value: {host: db1}, create_revision: 7, mod_revision: 40, version: 3}]
                next: null
        "400": {$ref: "problems.yaml#/components/responses/BadRevision"}
        "401": {$ref: "problems.yaml#/components/responses/Unauthenticated"}
        "403": {$ref: "problems.yaml#/components/responses/Forbidden"}
        "410": {$ref: "problems.yaml#/components/responses/Compacted"}
        "414": {$ref: "problems.yaml#/components/responses/UriTooLong"}
        "429": {$ref: "problems.yaml#/components/responses/TooManyLogins"}
        "431": {$ref: "problems.yaml#/components/responses/HeadersTooLarge"}
        "500": {$ref: "problems.yaml#/components/responses/StorageOrInternal"}
        "503": {$ref: "problems.yaml#/components/responses/ClusterUnavailable"}
        "507": {$ref: "problems.yaml#/components/responses/DiskFull"}
    delete:
      operationId: deletePrefix
      tags: [keys]
      summary: Delete all keys with a prefix, in one revision
      parameters:
        - name: prefix
          in: query
          description: The key prefix. Send this or `all`.
          schema: {type: string}
          example: tmp/
        - {name: all, in: query, description: Delete every key of the store., schema: {type: boolean, default: false}}
        - {$ref: "common.yaml#/components/parameters/IdempotencyKey"}
      responses:
        "200":
          description: The keys are deleted.
          headers: &replayed {Idempotency-Replayed: {$ref: "common.yaml#/components/headers/Replayed"}}
          content:
            application/json: {schema: {$ref: "#/components/schemas/PrefixDeleted"}, example: {revision: 43, count: 2}}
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

  /kv/{key}:
    get:
      operationId: getKey
      tags: [keys]
      summary: Read a value
      parameters:
        - {$ref: "#/components/parameters/Key"}
        - name: revision
          in: query
          description: Read the key at this revision.
          schema: {type: integer, format: int64, minimum: 1}
        - {$ref: "common.yaml#/components/parameters/Consistency"}
        - {$ref: "#/components/parameters/IfMatch"}
        - {$ref: "#/components/parameters/IfNoneMatch"}
      responses:
        "200":
          description: The value, byte for byte.
          headers: &ofKey
            ETag: {$ref: "common.yaml#/components/headers/ETag"}
            quorate-revision: {$ref: "#/components/headers/Revision"}
            quorate-consistency: {$ref: "#/components/headers/Consistency"}
            quorate-create-revision:
              description: The revision that created the key.
              required: true
              schema: {$ref: "common.yaml#/components/schemas/Revision"}
            quorate-mod-revision:
              description: The revision that last modified the key.
              required: true
              schema: {$ref: "common.yaml#/components/schemas/Revision"}
            quorate-version:
              description: The number of writes since the key was created.
              required: true
              schema: {$ref: "common.yaml#/components/schemas/Count"}
            quorate-lease: {description: The key's lease., schema: {$ref: "common.yaml#/components/schemas/LeaseId"}}
          content: &value
            application/json: {schema: {$ref: "common.yaml#/components/schemas/Document"}, example: {host: db1}}
            application/octet-stream: {schema: {type: string, format: binary}}
        "304": {description: The key's ETag matches `If-None-Match`., headers: *ofKey}
        "400": {$ref: "problems.yaml#/components/responses/BadKeyOrRevision"}
        "401": {$ref: "problems.yaml#/components/responses/Unauthenticated"}
        "403": {$ref: "problems.yaml#/components/responses/Forbidden"}
        "404":
          description: |
            - `key-not-found`: the key does not exist
          headers: *read
          content:
            application/problem+json:
              schema: {$ref: "problems.yaml#/components/schemas/Problem"}
              examples: {key-not-found: {$ref: "problems.yaml#/components/examples/key-not-found"}}
        "410": {$ref: "problems.yaml#/components/responses/Compacted"}
        "412": {$ref: "problems.yaml#/components/responses/PreconditionFailed"}
        "413": {$ref: "problems.yaml#/components/responses/TooLarge"}
        "414": {$ref: "problems.yaml#/components/responses/UriTooLong"}
        "429": {$ref: "problems.yaml#/components/responses/TooManyLogins"}
        "431": {$ref: "problems.yaml#/components/responses/HeadersTooLarge"}
        "500": {$ref: "problems.yaml#/components/responses/StorageOrInternal"}
        "503": {$ref: "problems.yaml#/components/responses/ClusterUnavailable"}
        "507": {$ref: "problems.yaml#/components/responses/DiskFull"}
    put:
      operationId: putKey
      tags: [keys]
      summary: Write a value
      description: A write can have `If-Match` or `If-None-Match`, and `ttl` or `lease`.
      parameters:
        - {$ref: "#/components/parameters/Key"}
        - name: ttl
          in: query
          description: Attach the key to a new lease with this TTL.
          schema: {$ref: "common.yaml#/components/schemas/Ttl"}
        - name: lease
          in: query
          description: The key is deleted when this lease ends.
          schema: {$ref: "common.yaml#/components/schemas/LeaseId"}
        - {$ref: "#/components/parameters/IfMatch"}
        - {$ref: "#/components/parameters/IfNoneMatch"}
        - {$ref: "common.yaml#/components/parameters/IdempotencyKey"}
      requestBody:
        description: At most 1 MiB. With every type but `application/octet-stream` it must be one JSON value.
        required: true
        content: *value
      responses:
        "200":
          description: The value is written.
          headers:
            ETag: {$ref: "common.yaml#/components/headers/ETag"}
            Idempotency-Replayed: {$ref: "common.yaml#/components/headers/Replayed"}
          content:
            application/json:
              schema: {$ref: "#/components/schemas/KeyWritten"}
              example: {revision: 43, create_revision: 7, version: 4}
        "400": {$ref: "problems.yaml#/components/responses/BadKeyOrValue"}
        "401": {$ref: "problems.yaml#/components/responses/Unauthenticated"}
        "403": {$ref: "problems.yaml#/components/responses/Forbidden"}
        "404": {$ref: "problems.yaml#/components/responses/LeaseNotFound"}
        "409": {$ref: "problems.yaml#/components/responses/AnswerNotKept"}
        "412": {$ref: "problems.yaml#/components/responses/PreconditionFailed"}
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
      operationId: deleteKey
      tags: [keys]
      summary: Delete a key
      parameters:
        - {$ref: "#/components/parameters/Key"}
        - {$ref: "#/components/parameters/IfMatch"}
        - {$ref: "#/components/parameters/IfNoneMatch"}
        - {$ref: "common.yaml#/components/parameters/IdempotencyKey"}
      responses:
        "200":
          description: The key no longer exists.
          headers: *replayed
          content:
            application/json:
              schema: {$ref: "#/components/schemas/KeyDeleted"}
              example: {revision: 44, deleted: true}
        "400": {$ref: "problems.yaml#/components/responses/BadKey"}
        "401": {$ref: "problems.yaml#/components/responses/Unauthenticated"}
        "403": {$ref: "problems.yaml#/components/responses/Forbidden"}
        "409": {$ref: "problems.yaml#/components/responses/AnswerNotKept"}
        "412": {$ref: "problems.yaml#/components/responses/PreconditionFailed"}
        "413": {$ref: "problems.yaml#/components/responses/TooLarge"}
        "414": {$ref: "problems.yaml#/components/responses/UriTooLong"}
        "422": {$ref: "problems.yaml#/components/responses/IdempotencyKeyReused"}
        "429": {$ref: "problems.yaml#/components/responses/TooManyLogins"}
        "431": {$ref: "problems.yaml#/components/responses/HeadersTooLarge"}
        "500": {$ref: "problems.yaml#/components/responses/StorageOrInternal"}
        "503": {$ref: "problems.yaml#/components/responses/ClusterUnavailable"}
        "504": {$ref: "problems.yaml#/components/responses/OutcomeUnknown"}
        "507": {$ref: "problems.yaml#/components/responses/DiskFull"}

  /history/{key}:
    get:
      operationId: getHistory
      tags: [keys]
      summary: List the changes of a key, the newest first
      parameters:
        - {$ref: "#/components/parameters/Key"}
        - {$ref: "common.yaml#/components/parameters/Limit"}
        - name: before
          in: query
          description: Only changes before this revision.
          schema: {type: integer, format: int64, minimum: 1}
        - {$ref: "common.yaml#/components/parameters/Consistency"}
      responses:
        "200":
          description: A page of changes.
          headers: *read
          content:
            application/json:
              schema: {$ref: "#/components/schemas/KeyHistory"}
              example: {revision: 44, begins: 1, changes: [{type: delete, key: config/db, mod_revision: 44}], next: 44}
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

components:
  parameters:
    Key:
      name: key
      in: path
      required: true
      description: Any bytes, percent-encoded. `/` and `%2F` are the same.
      schema: {type: string, minLength: 1}
      example: greeting
    IfMatch:
      name: If-Match
      in: header
      description: Only if the key has one of these ETags. With `*`, only if it exists.
      schema: {$ref: "#/components/schemas/Tags"}
    IfNoneMatch:
      name: If-None-Match
      in: header
      description: Only if the key has none of these ETags. With `*`, only if it does not exist.
      schema: {$ref: "#/components/schemas/Tags"}

  headers:
    Revision:
      description: The revision of the store that was read.
      required: true
      schema: {$ref: "common.yaml#/components/schemas/Revision"}
    Consistency:
      description: The consistency of the read.
      required: true
      schema: {type: string, enum: [linearizable, stale]}

  schemas:
    Tags: {type: string, pattern: '^(\*|(W/)?"[!#-~]*"(, ?(W/)?"[!#-~]*")*)$'}
    Page:
      type: object
      required: [revision, items, next]
      properties:
        revision: {$ref: "common.yaml#/components/schemas/Revision"}
        items: {type: array, items: {$ref: "common.yaml#/components/schemas/Item"}}
        prefixes:
          type: array
          items: {$ref: "common.yaml#/components/schemas/KeyPrefix"}
          description: Only with `delimiter`.
        next: {type: [string, "null"], description: The `after` of the next page. Null on the last page.}
    KeyWritten:
      type: object
      required: [revision, create_revision, version]
      properties:
        revision: {$ref: "common.yaml#/components/schemas/Revision"}
        create_revision: {$ref: "common.yaml#/components/schemas/Revision"}
        version: {$ref: "common.yaml#/components/schemas/Count", description: 1 if the write has created the key.}
        lease: {$ref: "common.yaml#/components/schemas/LeaseId"}
    KeyDeleted:
      type: object
      required: [revision, deleted]
      properties:
        revision: {$ref: "common.yaml#/components/schemas/Revision"}
        deleted: {type: boolean, description: Whether the key existed.}
    PrefixDeleted:
      type: object
      required: [revision, count]
      properties:
        revision: {$ref: "common.yaml#/components/schemas/Revision"}
        count: {$ref: "common.yaml#/components/schemas/Count"}
    KeyHistory:
      type: object
      required: [revision, begins, changes, next]
      properties:
        revision: {$ref: "common.yaml#/components/schemas/Revision"}
        begins: {$ref: "common.yaml#/components/schemas/Revision", description: The oldest revision that can be read.}
        changes:
          type: array
          items:
            oneOf:
              - {$ref: "common.yaml#/components/schemas/PutEvent"}
              - {$ref: "common.yaml#/components/schemas/DeleteEvent"}
        next:
          type: [integer, "null"]
          format: int64
          description: The `before` of the next page. Null on the last page.
