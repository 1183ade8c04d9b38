# Components that several files use.
components:
  parameters:
    Consistency:
      name: consistency
      in: query
      description: With `stale` the node reads its local state, which may be outdated but needs no quorum.
      schema: {type: string, enum: [linearizable, stale], default: linearizable}
    Prefix:
      name: prefix
      in: query
      description: Only keys with this prefix.
      schema: {type: string}
      example: config/
    Limit:
      name: limit
      in: query
      description: The maximum number of items.
      schema: {type: integer, minimum: 1, maximum: 1000, default: 100}
    IdempotencyKey:
      name: Idempotency-Key
      in: header
      description: Any unique text. A retry with the same text gets the original response and changes nothing.
      schema: {type: string, pattern: "^[!-~]{1,255}$"}

  headers:
    ETag:
      description: The key's last modification revision, and the cluster. Send it as `If-Match` or `If-None-Match`.
      schema: {type: string, examples: ['"42-f81d5c9a"']}
    Replayed:
      description: The response is replayed from an earlier request with the same `Idempotency-Key`.
      schema: {type: string, enum: ["true"]}

  schemas:
    Count: {type: integer, format: int64, minimum: 0}
    Revision: {type: integer, format: int64, minimum: 0, description: A revision of the store.}
    Time: {type: string, format: date-time}
    Key: {type: string, minLength: 1, description: A percent-encoded key., examples: [config/db]}
    KeyPrefix: {type: string, description: A percent-encoded key prefix., examples: [config/]}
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
      description: The lease's time to live after each renewal, in seconds.
    Document: {description: Any JSON value.}
    Base64: {type: string, contentEncoding: base64, description: A value of any bytes.}
    Item:
      description: >-
        A key and its value. A value that is not JSON, or is JSON that common parsers reject, is in `value_base64`. JSON
        with surrounding whitespace is in both fields.
      type: object
      required: [key, create_revision, mod_revision, version]
      properties:
        key: {$ref: "#/components/schemas/Key"}
        value: {$ref: "#/components/schemas/Document"}
        value_base64: {$ref: "#/components/schemas/Base64"}
        create_revision: {$ref: "#/components/schemas/Revision", description: The revision that created the key.}
        mod_revision: {$ref: "#/components/schemas/Revision", description: The revision that last modified the key.}
        version: {$ref: "#/components/schemas/Count", description: The number of writes since the key was created.}
        lease: {$ref: "#/components/schemas/LeaseId"}
    PutEvent:
      description: >-
        A key was written. The fields are those of an `Item`. A message is one line, so JSON with line breaks has spaces
        instead in `value`, and its exact bytes in `value_base64`.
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
