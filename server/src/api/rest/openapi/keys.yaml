paths:
  /kv:
    get:
      operationId: listKeys
      tags: [keys]
      summary: List keys and values, in the order of the keys
      parameters:
        - {$ref: parameters/Prefix}
        - name: limit
          in: query
          description: At most so many keys and prefixes. `all` streams everything at one revision.
          schema: {anyOf: [{type: integer, minimum: 1, maximum: 1000}, {type: string, const: all}], default: 100}
        - {name: after, in: query, description: The `next` of the page before., schema: {type: string}}
        - name: revision
          in: query
          description: Read the store as it was then. With a revision or `now`, all pages of the listing have the same revision.
          schema: {anyOf: [{type: integer, format: int64, minimum: 1}, {type: string, const: now}]}
        - {name: keys_only, in: query, description: Leave out the values., schema: {type: boolean, default: false}}
        - name: delimiter
          in: query
          description: Keys that have this behind the prefix are listed as `prefixes`, like folders.
          schema: {type: string, minLength: 1}
          example: /
        - {$ref: parameters/Consistency}
      problems: [read, invalid-query, revision]
      responses:
        200:
          description: A page.
          headers: &read
            quorate-revision: {$ref: headers/Revision}
            quorate-consistency: {$ref: headers/Consistency}
          content:
            application/json:
              schema: {$ref: schemas/Page}
              example:
                revision: 42
                items: [{key: config/db, value: {host: db1}, create_revision: 7, mod_revision: 40, version: 3}]
                next: null
    delete:
      operationId: deletePrefix
      tags: [keys]
      summary: Delete all keys with a prefix, in one revision
      parameters:
        - {name: prefix, in: query, description: The beginning of the keys. Send this or `all`., schema: {type: string}, example: tmp/}
        - {name: all, in: query, description: Delete every key of the store., schema: {type: boolean, default: false}}
        - {$ref: parameters/IdempotencyKey}
      problems: [once]
      responses:
        200:
          description: The keys are deleted.
          headers: &replayed {Idempotency-Replayed: {$ref: headers/Replayed}}
          content: {application/json: {schema: {$ref: schemas/PrefixDeleted}, example: {revision: 43, count: 2}}}

  /kv/{key}:
    get:
      operationId: getKey
      tags: [keys]
      summary: Read a value
      parameters:
        - {$ref: parameters/Key}
        - {name: revision, in: query, description: Read the key as it was then., schema: {type: integer, format: int64, minimum: 1}}
        - {$ref: parameters/Consistency}
        - {$ref: parameters/IfMatch}
        - {$ref: parameters/IfNoneMatch}
      problems: [read, key, invalid-query, key-not-found, precondition-failed, revision]
      responses:
        200:
          description: The value, byte for byte.
          headers: &ofKey
            ETag: {$ref: headers/ETag}
            quorate-revision: {$ref: headers/Revision}
            quorate-consistency: {$ref: headers/Consistency}
            quorate-create-revision: {description: The write that created the key., required: true, schema: {$ref: schemas/Revision}}
            quorate-mod-revision: {description: The write that changed it last., required: true, schema: {$ref: schemas/Revision}}
            quorate-version: {description: How many writes it had since it was created., required: true, schema: {$ref: schemas/Count}}
            quorate-lease: {description: Its lease., schema: {$ref: schemas/LeaseId}}
          content: &value
            application/json: {schema: {$ref: schemas/Document}, example: {host: db1}}
            application/octet-stream: {schema: {type: string, format: binary}}
        304: {description: The key has a tag of `If-None-Match`., headers: *ofKey}
        404: {headers: *read}
    put:
      operationId: putKey
      tags: [keys]
      summary: Write a value
      description: A write can have `If-Match` or `If-None-Match`, and `ttl` or `lease`.
      parameters:
        - {$ref: parameters/Key}
        - {name: ttl, in: query, description: The key gets a new lease of so many seconds., schema: {$ref: schemas/Ttl}}
        - {name: lease, in: query, description: The key is deleted when this lease ends., schema: {$ref: schemas/LeaseId}}
        - {$ref: parameters/IfMatch}
        - {$ref: parameters/IfNoneMatch}
        - {$ref: parameters/IdempotencyKey}
      requestBody:
        description: At most 1 MiB. With every type but `application/octet-stream` it must be one JSON value.
        required: true
        content: *value
      problems: [once, key, invalid-json, precondition-failed, lease-not-found]
      responses:
        200:
          description: The value is written.
          headers: {ETag: {$ref: headers/ETag}, Idempotency-Replayed: {$ref: headers/Replayed}}
          content: {application/json: {schema: {$ref: schemas/KeyWritten}, example: {revision: 43, create_revision: 7, version: 4}}}
    delete:
      operationId: deleteKey
      tags: [keys]
      summary: Delete a key
      parameters:
        - {$ref: parameters/Key}
        - {$ref: parameters/IfMatch}
        - {$ref: parameters/IfNoneMatch}
        - {$ref: parameters/IdempotencyKey}
      problems: [once, key, precondition-failed]
      responses:
        200:
          description: The key does not exist any more.
          headers: *replayed
          content: {application/json: {schema: {$ref: schemas/KeyDeleted}, example: {revision: 44, deleted: true}}}

  /history/{key}:
    get:
      operationId: getHistory
      tags: [keys]
      summary: List the changes of a key, the newest first
      parameters:
        - {$ref: parameters/Key}
        - {$ref: parameters/Limit}
        - {name: before, in: query, description: Only changes before this revision., schema: {type: integer, format: int64, minimum: 1}}
        - {$ref: parameters/Consistency}
      problems: [read, key, invalid-query, revision]
      responses:
        200:
          description: A page of changes.
          headers: *read
          content:
            application/json:
              schema: {$ref: schemas/KeyHistory}
              example: {revision: 44, begins: 1, changes: [{type: delete, key: config/db, mod_revision: 44}], next: 44}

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
      schema: {$ref: schemas/Tags}
    IfNoneMatch:
      name: If-None-Match
      in: header
      description: Only if the key has none of these ETags. With `*`, only if it does not exist.
      schema: {$ref: schemas/Tags}

  headers:
    Revision: {description: The revision of the store that was read., required: true, schema: {$ref: schemas/Revision}}
    Consistency: {description: What the read was., required: true, schema: {type: string, enum: [linearizable, stale]}}

  schemas:
    Tags: {type: string, pattern: '^(\*|(W/)?"[!#-~]*"(, ?(W/)?"[!#-~]*")*)$'}
    Page:
      properties:
        revision: {$ref: schemas/Revision}
        items: {type: array, items: {$ref: schemas/Item}}
        prefixes?: {type: array, items: {$ref: schemas/KeyPrefix}, description: Only with `delimiter`.}
        next: {type: [string, "null"], description: Send it as `after` for the next page. It is null on the last page.}
    KeyWritten:
      properties:
        revision: {$ref: schemas/Revision}
        create_revision: {$ref: schemas/Revision}
        version: {$ref: schemas/Count, description: 1 if the write has created the key.}
        lease?: {$ref: schemas/LeaseId}
    KeyDeleted:
      properties:
        revision: {$ref: schemas/Revision}
        deleted: {type: boolean, description: Whether the key existed.}
    PrefixDeleted:
      properties:
        revision: {$ref: schemas/Revision}
        count: {$ref: schemas/Count}
    KeyHistory:
      properties:
        revision: {$ref: schemas/Revision}
        begins: {$ref: schemas/Revision, description: The oldest revision that can be read.}
        changes: {type: array, items: {oneOf: [{$ref: schemas/PutEvent}, {$ref: schemas/DeleteEvent}]}}
        next: {type: [integer, "null"], format: int64, description: Send it as `before` for the next page. It is null on the last page.}
