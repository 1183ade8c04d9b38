problems:
  # name: [status, title, an example of the detail]
  types:
    invalid-key: [400, the key is not valid, the key is empty]
    invalid-query: [400, the query is not valid, limit must be a number from 1 to 1000]
    invalid-json: [400, the body is not exactly one JSON value, expected a value at line 1 column 6]
    invalid-request: [400, the request is not valid, "a write can have If-Match or If-None-Match, not both"]
    future-revision: [400, there is no such revision yet, the store has not reached this revision]
    unauthenticated: [401, a login is needed, the name or the password is wrong]
    forbidden: [403, the request is not allowed, the user lacks a permission for these keys]
    not-found: [404, no such path, there is nothing at /kvv]
    key-not-found: [404, the key does not exist, there is no key config/db at revision 42]
    lease-not-found: [404, there is no such lease, there is no lease 694d7f3b2a10c805]
    member-not-found: [404, there is no such member, no member is called n9]
    method-not-allowed: [405, the path does not have this method, /txn does not have GET]
    conflict: [409, the change conflicts with the current state, another change is under way]
    would-lose-quorum: [409, the cluster would lose its quorum, too few of the other voters answer]
    locked: [409, another client holds the lock, worker-1 holds the lock jobs]
    answer-not-kept: [409, "the write was applied, and its answer is not kept", the write was applied at revision 42]
    compacted: [410, the revision is no longer kept, the history begins at revision 40]
    precondition-failed: [412, the key does not meet the request's condition, at revision 43 the key does not exist]
    too-large: [413, the key or the value is too large, the value is larger than 1048576 bytes]
    uri-too-long: [414, the path and the query are too long, the path and the query are longer than 64 KiB]
    idempotency-key-reused: [422, the key is that of another request, this Idempotency-Key was sent with another request]
    too-many-logins: [429, too many logins have failed, try again in some seconds]
    headers-too-large: [431, the headers are too large, the request has more than 100 headers]
    storage: [500, the node's storage failed, the store could not be read]
    internal: [500, the node failed, the Raft task has stopped]
    no-leader: [503, no leader is known, no leader is known]
    leader-changed: [503, the leader changed, the leader changed during the request]
    unreachable: [503, the cluster cannot be reached, the leader cannot be reached]
    timeout: [503, the deadline passed, the deadline passed before anything was done]
    overloaded: [503, the node is overloaded, too many requests are under way]
    stopping: [503, the node is stopping, the node is stopping]
    removed: [503, the node was removed from its cluster, the node was removed from its cluster]
    not-admitted: [503, the cluster refuses the node, the node has another token than the cluster]
    not-live: [503, the node is not live, the node has stopped]
    not-ready: [503, the node is not ready, the node is starting]
    outcome-unknown: [504, the write may or may not be applied, the leader changed]
    disk-full: [507, the disk is full, the store has reached its quota]

  groups:
    any: [invalid-request, unauthenticated, forbidden, too-many-logins, uri-too-long, headers-too-large, overloaded, stopping, not-ready]
    read: [no-leader, leader-changed, unreachable, timeout, removed, not-admitted, storage, internal]
    write: [read, too-large, outcome-unknown, disk-full]
    # A write that takes an Idempotency-Key.
    once: [write, invalid-query, idempotency-key-reused, answer-not-kept]
    key: [invalid-key, too-large]
    revision: [compacted, future-revision]

  headers:
    412: {ETag: {$ref: headers/ETag}}
    401: {WWW-Authenticate: {required: true, schema: {type: string}}}
    429: {Retry-After: {$ref: headers/RetryAfter}}
    503: {Retry-After: {$ref: headers/RetryAfter}}
    507: {Retry-After: {$ref: headers/RetryAfter}}

components:
  headers:
    RetryAfter:
      description: Seconds to wait before the next attempt. Another node may answer at once.
      required: true
      schema: {type: integer}
  schemas:
    Problem:
      description: An error (RFC 9457).
      properties:
        type: {type: string, pattern: "^urn:quorate:problem:", description: Each response lists its types. A type never changes its meaning.}
        title: {type: string}
        status: {type: integer}
        detail: {type: string, description: The cause and what to do. It is for people.}
        outcome?:
          description: "Of a write. `not-applied`: it did not and will not happen. `unknown`: it may have happened, or may still happen. `applied`: it did happen; only `answer-not-kept` has this."
          type: string
          enum: [not-applied, unknown, applied]
        line?: {type: integer, description: Of `invalid-json`.}
        column?: {type: integer, description: Of `invalid-json`.}
        bytes_max?: {$ref: schemas/Count, description: "Of `too-large`: the limit."}
        revision?: {$ref: schemas/Revision, description: Of `precondition-failed` and `answer-not-kept`.}
        succeeded?: {type: boolean, description: "Of `answer-not-kept`: whether the conditions held."}
        begins?: {$ref: schemas/Revision, description: "Of `compacted`: the oldest revision that can be read."}
