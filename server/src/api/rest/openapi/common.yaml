# What the other files have in common. mod.rs explains the short forms.
openapi: 3.1.0
info:
  title: Quorate
  summary: A durable, linearizable key-value store.
  license: {name: MIT or Apache-2.0, identifier: MIT OR Apache-2.0}
  description: |
    Any node takes any request. Every path with GET also has HEAD. No answer may be cached.

    A key is any 1 to 4096 bytes. In JSON it is percent-encoded, ready for a path: decode it before you give it to a client that encodes
    parameters by itself. The revision counts the writes of the whole store.

    An error is `application/problem+json` (RFC 9457). If a write fails, its `outcome` says whether it was applied, was not, or may have
    been. With an `Idempotency-Key`, it is always safe to send a write again.

    Later versions add fields to answers, and types of problems: a client should accept those that it does not know.
    etcd's API is served at the same address, and is not described here.
tags:
  - {name: keys, description: "Keys, their values and their history."}
  - {name: coordination, description: "Transactions, watches, leases and locks."}
  - {name: cluster, description: "Health, members, settings and backups."}
  - {name: insight, description: How the store is used.}
  - {name: users, description: "The login, users, roles and permissions."}
  - {name: node, description: "Probes, metrics and pages of the node that is asked."}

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
      description: Any unique text. A repeat of the request with the same text gets the first answer, and changes nothing.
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
    LeaseId: {type: string, pattern: "^[0-9a-fA-F]{1,16}$", description: The id of a lease., examples: [694d7f3b2a10c805]}
    Ttl: {type: integer, format: int64, minimum: 1, maximum: 9000000000, description: Seconds that a lease lives after each renewal.}
    Document: {description: Any JSON value.}
    Base64: {type: string, contentEncoding: base64, description: A value of any bytes.}
    Item:
      description: A key and its value. A value that is no JSON, or JSON that common parsers refuse, is in `value_base64`. JSON with white space around it is in both.
      properties:
        key: {$ref: schemas/Key}
        value?: {$ref: schemas/Document}
        value_base64?: {$ref: schemas/Base64}
        create_revision: {$ref: schemas/Revision, description: The write that created the key.}
        mod_revision: {$ref: schemas/Revision, description: The write that changed it last.}
        version: {$ref: schemas/Count, description: How many writes it had since it was created.}
        lease?: {$ref: schemas/LeaseId}
    PutEvent:
      description: A key was written. The fields are those of an `Item`.
      properties:
        type: {type: string, const: put}
        key: {$ref: schemas/Key}
        value?: {$ref: schemas/Document}
        value_base64?: {$ref: schemas/Base64}
        create_revision: {$ref: schemas/Revision}
        mod_revision: {$ref: schemas/Revision}
        version: {$ref: schemas/Count}
        lease?: {$ref: schemas/LeaseId}
        prev?: &prev {$ref: schemas/Item, description: "In a watch with `prev=true`: the key before the change."}
        last?: &last {type: boolean, description: "In a watch: this is the last event of its revision."}
    DeleteEvent:
      description: A key was deleted.
      properties:
        type: {type: string, const: delete}
        key: {$ref: schemas/Key}
        mod_revision: {$ref: schemas/Revision}
        prev?: *prev
        last?: *last
