# Components that several files use.
components:
  parameters:
    Consistency:
      name: consistency
      in: query
      description: With `stale` the node answers from its own state, which may be older, but needs no quorum.
      schema: {type: string, enum: [linearizable, stale], default: linearizable}
    Prefix:
      name: prefix
      in: query
      description: Only the keys that begin with this.
      schema: {type: string}
      example: config/
    Limit:
      name: limit
      in: query
      description: At most so many.
      schema: {type: integer, minimum: 1, maximum: 1000, default: 100}
    IdempotencyKey:
      name: Idempotency-Key
      in: header
      description: >-
        Any unique text. A repeat of the request with the same text gets the first answer, and changes nothing.
      schema: {type: string, pattern: "^[!-~]{1,255}$"}

  headers:
    ETag:
      description: The revision that changed the key last, and the cluster. Send it as `If-Match` or `If-None-Match`.
      schema: {type: string, examples: ['"42-f81d5c9a"']}
    Replayed:
      description: This is the answer to an earlier request with the same `Idempotency-Key`.
      schema: {type: string, enum: ["true"]}

  schemas:
    Count: {type: integer, format: int64, minimum: 0}
    Revision: {type: integer, format: int64, minimum: 0, description: A revision of the store.}
    Time: {type: string, format: date-time}
    Key: {type: string, minLength: 1, description: A key. It is percent-encoded., examples: [config/db]}
    KeyPrefix: {type: string, description: The beginning of keys. It is percent-encoded., examples: [config/]}
    LeaseId:
      type: string
      pattern: "^[0-9a-fA-F]{1,16}$"
      description: The id of a lease.
      examples: [694d7f3b2a10c805]
    Ttl:
      type: integer
      format: int64
      minimum: 1
      maximum: 9000000000
      description: Seconds that a lease lives after each renewal.
    Document: {description: Any JSON value.}
    Base64: {type: string, contentEncoding: base64, description: A value of any bytes.}
    Item:
      description: >-
        A key and its value. A value that is no JSON, or JSON that common parsers refuse, is in `value_base64`. JSON
        with white space around it is in both.
      type: object
      required: [key, create_revision, mod_revision, version]
      properties:
        key: {$ref: "#/components/schemas/Key"}
        value: {$ref: "#/components/schemas/Document"}
        value_base64: {$ref: "#/components/schemas/Base64"}
        create_revision: {$ref: "#/components/schemas/Revision", description: The write that created the key.}
        mod_revision: {$ref: "#/components/schemas/Revision", description: The write that changed it last.}
        version: {$ref: "#/components/schemas/Count", description: How many writes it had since it was created.}
        lease: {$ref: "#/components/schemas/LeaseId"}
    PutEvent:
      description: A key was written. The fields are those of an `Item`.
      type: object
      required: [type, key, create_revision, mod_revision, version]
      properties:
        type: {type: string, const: put}
        key: {$ref: "#/components/schemas/Key"}
        value: {$ref: "#/components/schemas/Document"}
        value_base64: {$ref: "#/components/schemas/Base64"}
        create_revision: {$ref: "#/components/schemas/Revision"}
        mod_revision: {$ref: "#/components/schemas/Revision"}
        version: {$ref: "#/components/schemas/Count"}
        lease: {$ref: "#/components/schemas/LeaseId"}
        prev: &prev
          $ref: "#/components/schemas/Item"
          description: "In a watch with `prev=true`: the key before the change."
        last: &last {type: boolean, description: "In a watch: this is the last event of its revision."}
    DeleteEvent:
      description: A key was deleted.
      type: object
      required: [type, key, mod_revision]
      properties:
        type: {type: string, const: delete}
        key: {$ref: "#/components/schemas/Key"}
        mod_revision: {$ref: "#/components/schemas/Revision"}
        prev: *prev
        last: *last
