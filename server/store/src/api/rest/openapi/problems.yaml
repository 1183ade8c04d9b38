# Error responses. `examples` has one entry for each problem type of server/store/src/api/problem.rs.
components:
  responses:
    BadKey:
      description: |
        - `invalid-key`: the key is not valid
        - `invalid-query`: the query is not valid
        - `invalid-request`: the request is not valid
      content:
        application/problem+json:
          schema: {$ref: "#/components/schemas/Problem"}
          examples:
            invalid-key: {$ref: "#/components/examples/invalid-key"}
            invalid-query: {$ref: "#/components/examples/invalid-query"}
            invalid-request: {$ref: "#/components/examples/invalid-request"}
    BadKeyOrRevision:
      description: |
        - `future-revision`: there is no such revision yet
        - `invalid-key`: the key is not valid
        - `invalid-query`: the query is not valid
        - `invalid-request`: the request is not valid
      content:
        application/problem+json:
          schema: {$ref: "#/components/schemas/Problem"}
          examples:
            future-revision: {$ref: "#/components/examples/future-revision"}
            invalid-key: {$ref: "#/components/examples/invalid-key"}
            invalid-query: {$ref: "#/components/examples/invalid-query"}
            invalid-request: {$ref: "#/components/examples/invalid-request"}
    BadKeyOrValue:
      description: |
        - `invalid-json`: the body is not exactly one JSON value
        - `invalid-key`: the key is not valid
        - `invalid-query`: the query is not valid
        - `invalid-request`: the request is not valid
      content:
        application/problem+json:
          schema: {$ref: "#/components/schemas/Problem"}
          examples:
            invalid-json: {$ref: "#/components/examples/invalid-json"}
            invalid-key: {$ref: "#/components/examples/invalid-key"}
            invalid-query: {$ref: "#/components/examples/invalid-query"}
            invalid-request: {$ref: "#/components/examples/invalid-request"}
    BadQuery:
      description: |
        - `invalid-query`: the query is not valid
        - `invalid-request`: the request is not valid
      content:
        application/problem+json:
          schema: {$ref: "#/components/schemas/Problem"}
          examples:
            invalid-query: {$ref: "#/components/examples/invalid-query"}
            invalid-request: {$ref: "#/components/examples/invalid-request"}
    BadRequest:
      description: |
        - `invalid-request`: the request is not valid
      content:
        application/problem+json:
          schema: {$ref: "#/components/schemas/Problem"}
          examples: {invalid-request: {$ref: "#/components/examples/invalid-request"}}
    BadRevision:
      description: |
        - `future-revision`: there is no such revision yet
        - `invalid-query`: the query is not valid
        - `invalid-request`: the request is not valid
      content:
        application/problem+json:
          schema: {$ref: "#/components/schemas/Problem"}
          examples:
            future-revision: {$ref: "#/components/examples/future-revision"}
            invalid-query: {$ref: "#/components/examples/invalid-query"}
            invalid-request: {$ref: "#/components/examples/invalid-request"}
    Unauthenticated:
      description: |
        - `unauthenticated`: authentication is required
      headers: {WWW-Authenticate: {required: true, schema: {type: string}}}
      content:
        application/problem+json:
          schema: {$ref: "#/components/schemas/Problem"}
          examples: {unauthenticated: {$ref: "#/components/examples/unauthenticated"}}
    Forbidden:
      description: |
        - `forbidden`: the request is not allowed
      content:
        application/problem+json:
          schema: {$ref: "#/components/schemas/Problem"}
          examples: {forbidden: {$ref: "#/components/examples/forbidden"}}
    KeyNotFound:
      description: |
        - `key-not-found`: the key does not exist
      content:
        application/problem+json:
          schema: {$ref: "#/components/schemas/Problem"}
          examples: {key-not-found: {$ref: "#/components/examples/key-not-found"}}
    LeaseNotFound:
      description: |
        - `lease-not-found`: there is no such lease
      content:
        application/problem+json:
          schema: {$ref: "#/components/schemas/Problem"}
          examples: {lease-not-found: {$ref: "#/components/examples/lease-not-found"}}
    MemberNotFound:
      description: |
        - `member-not-found`: there is no such member
      content:
        application/problem+json:
          schema: {$ref: "#/components/schemas/Problem"}
          examples: {member-not-found: {$ref: "#/components/examples/member-not-found"}}
    NotFound:
      description: |
        - `not-found`: no such path
      content:
        application/problem+json:
          schema: {$ref: "#/components/schemas/Problem"}
          examples: {not-found: {$ref: "#/components/examples/not-found"}}
    AnswerNotKept:
      description: |
        - `answer-not-kept`: the write was applied, and its response is not kept
      content:
        application/problem+json:
          schema: {$ref: "#/components/schemas/Problem"}
          examples: {answer-not-kept: {$ref: "#/components/examples/answer-not-kept"}}
    Conflict:
      description: |
        - `conflict`: the change conflicts with the current state
      content:
        application/problem+json:
          schema: {$ref: "#/components/schemas/Problem"}
          examples: {conflict: {$ref: "#/components/examples/conflict"}}
    LockConflict:
      description: |
        - `answer-not-kept`: the write was applied, and its response is not kept
        - `locked`: another client holds the lock
      content:
        application/problem+json:
          schema: {$ref: "#/components/schemas/Problem"}
          examples:
            answer-not-kept: {$ref: "#/components/examples/answer-not-kept"}
            locked: {$ref: "#/components/examples/locked"}
    MemberConflict:
      description: |
        - `conflict`: the change conflicts with the current state
        - `would-lose-quorum`: the cluster would lose its quorum
      content:
        application/problem+json:
          schema: {$ref: "#/components/schemas/Problem"}
          examples:
            conflict: {$ref: "#/components/examples/conflict"}
            would-lose-quorum: {$ref: "#/components/examples/would-lose-quorum"}
    Compacted:
      description: |
        - `compacted`: the revision is no longer kept
      content:
        application/problem+json:
          schema: {$ref: "#/components/schemas/Problem"}
          examples: {compacted: {$ref: "#/components/examples/compacted"}}
    PreconditionFailed:
      description: |
        - `precondition-failed`: the key does not meet the request's condition
      headers: {ETag: {$ref: "common.yaml#/components/headers/ETag"}}
      content:
        application/problem+json:
          schema: {$ref: "#/components/schemas/Problem"}
          examples: {precondition-failed: {$ref: "#/components/examples/precondition-failed"}}
    TooLarge:
      description: |
        - `too-large`: the key or the value is too large
      content:
        application/problem+json:
          schema: {$ref: "#/components/schemas/Problem"}
          examples: {too-large: {$ref: "#/components/examples/too-large"}}
    UriTooLong:
      description: |
        - `uri-too-long`: the path and the query are too long
      content:
        application/problem+json:
          schema: {$ref: "#/components/schemas/Problem"}
          examples: {uri-too-long: {$ref: "#/components/examples/uri-too-long"}}
    IdempotencyKeyReused:
      description: |
        - `idempotency-key-reused`: the key is that of another request
      content:
        application/problem+json:
          schema: {$ref: "#/components/schemas/Problem"}
          examples: {idempotency-key-reused: {$ref: "#/components/examples/idempotency-key-reused"}}
    TooManyLogins:
      description: |
        - `too-many-logins`: too many authentication attempts have failed
      headers: {Retry-After: {$ref: "#/components/headers/RetryAfter"}}
      content:
        application/problem+json:
          schema: {$ref: "#/components/schemas/Problem"}
          examples: {too-many-logins: {$ref: "#/components/examples/too-many-logins"}}
    HeadersTooLarge:
      description: |
        - `headers-too-large`: the headers are too large
      content:
        application/problem+json:
          schema: {$ref: "#/components/schemas/Problem"}
          examples: {headers-too-large: {$ref: "#/components/examples/headers-too-large"}}
    Internal:
      description: |
        - `internal`: the node failed
      content:
        application/problem+json:
          schema: {$ref: "#/components/schemas/Problem"}
          examples: {internal: {$ref: "#/components/examples/internal"}}
    StorageOrInternal:
      description: |
        - `internal`: the node failed
        - `storage`: the node's storage failed
      content:
        application/problem+json:
          schema: {$ref: "#/components/schemas/Problem"}
          examples:
            internal: {$ref: "#/components/examples/internal"}
            storage: {$ref: "#/components/examples/storage"}
    ClusterUnavailable:
      description: |
        - `leader-changed`: the leader changed
        - `no-leader`: no leader is known
        - `not-admitted`: the cluster refuses the node
        - `not-ready`: the node is not ready
        - `overloaded`: the node is overloaded
        - `removed`: the node was removed from its cluster
        - `stopping`: the node is stopping
        - `timeout`: the deadline passed
        - `unreachable`: the cluster cannot be reached
      headers: {Retry-After: {$ref: "#/components/headers/RetryAfter"}}
      content:
        application/problem+json:
          schema: {$ref: "#/components/schemas/Problem"}
          examples:
            leader-changed: {$ref: "#/components/examples/leader-changed"}
            no-leader: {$ref: "#/components/examples/no-leader"}
            not-admitted: {$ref: "#/components/examples/not-admitted"}
            not-ready: {$ref: "#/components/examples/not-ready"}
            overloaded: {$ref: "#/components/examples/overloaded"}
            removed: {$ref: "#/components/examples/removed"}
            stopping: {$ref: "#/components/examples/stopping"}
            timeout: {$ref: "#/components/examples/timeout"}
            unreachable: {$ref: "#/components/examples/unreachable"}
    NodeUnavailable:
      description: |
        - `not-ready`: the node is not ready
        - `overloaded`: the node is overloaded
        - `stopping`: the node is stopping
      headers: {Retry-After: {$ref: "#/components/headers/RetryAfter"}}
      content:
        application/problem+json:
          schema: {$ref: "#/components/schemas/Problem"}
          examples:
            not-ready: {$ref: "#/components/examples/not-ready"}
            overloaded: {$ref: "#/components/examples/overloaded"}
            stopping: {$ref: "#/components/examples/stopping"}
    NotLive:
      description: |
        - `not-live`: the node is not live
        - `not-ready`: the node is not ready
        - `overloaded`: the node is overloaded
        - `stopping`: the node is stopping
      headers: {Retry-After: {$ref: "#/components/headers/RetryAfter"}}
      content:
        application/problem+json:
          schema: {$ref: "#/components/schemas/Problem"}
          examples:
            not-live: {$ref: "#/components/examples/not-live"}
            not-ready: {$ref: "#/components/examples/not-ready"}
            overloaded: {$ref: "#/components/examples/overloaded"}
            stopping: {$ref: "#/components/examples/stopping"}
    OutcomeUnknown:
      description: |
        - `outcome-unknown`: the write may or may not be applied
      content:
        application/problem+json:
          schema: {$ref: "#/components/schemas/Problem"}
          examples: {outcome-unknown: {$ref: "#/components/examples/outcome-unknown"}}
    DiskFull:
      description: |
        - `disk-full`: the disk is full
      headers: {Retry-After: {$ref: "#/components/headers/RetryAfter"}}
      content:
        application/problem+json:
          schema: {$ref: "#/components/schemas/Problem"}
          examples: {disk-full: {$ref: "#/components/examples/disk-full"}}

  headers:
    RetryAfter:
      description: Seconds to wait before a retry. Another node may respond immediately.
      required: true
      schema: {type: integer}

  schemas:
    Problem:
      description: An error (RFC 9457).
      type: object
      required: [type, title, status, detail]
      properties:
        type:
          type: string
          pattern: "^urn:quorate:problem:"
          description: Each response lists its types. A type never changes its meaning.
        title: {type: string}
        status: {type: integer}
        detail: {type: string, description: "The cause and the remedy, human-readable."}
        outcome:
          description: >-
            For a write. `not-applied`: it was not and will not be applied. `unknown`: it may have been applied, or may
            still be. `applied`: it was applied; only for `answer-not-kept`.
          type: string
          enum: [not-applied, unknown, applied]
        line: {type: integer, description: For `invalid-json`.}
        column: {type: integer, description: For `invalid-json`.}
        bytes_max: {$ref: "common.yaml#/components/schemas/Count", description: "For `too-large`: the limit."}
        revision:
          $ref: "common.yaml#/components/schemas/Revision"
          description: For `precondition-failed` and `answer-not-kept`.
        succeeded: {type: boolean, description: "For `answer-not-kept`: whether the conditions held."}
        begins:
          $ref: "common.yaml#/components/schemas/Revision"
          description: "For `compacted`: the oldest readable revision."

  examples:
    invalid-key:
      summary: the key is not valid
      value:
        type: urn:quorate:problem:invalid-key
        status: 400
        title: the key is not valid
        detail: the key is empty
    invalid-query:
      summary: the query is not valid
      value:
        type: urn:quorate:problem:invalid-query
        status: 400
        title: the query is not valid
        detail: limit must be a number from 1 to 1000
    invalid-json:
      summary: the body is not exactly one JSON value
      value:
        type: urn:quorate:problem:invalid-json
        status: 400
        title: the body is not exactly one JSON value
        detail: expected a value at line 1 column 6
    invalid-request:
      summary: the request is not valid
      value:
        type: urn:quorate:problem:invalid-request
        status: 400
        title: the request is not valid
        detail: a write can have If-Match or If-None-Match, not both
    future-revision:
      summary: there is no such revision yet
      value:
        type: urn:quorate:problem:future-revision
        status: 400
        title: there is no such revision yet
        detail: the store has not reached this revision
    unauthenticated:
      summary: authentication is required
      value:
        type: urn:quorate:problem:unauthenticated
        status: 401
        title: authentication is required
        detail: the name or the password is wrong
    forbidden:
      summary: the request is not allowed
      value:
        type: urn:quorate:problem:forbidden
        status: 403
        title: the request is not allowed
        detail: the user lacks a permission for these keys
    not-found:
      summary: no such path
      value: {type: "urn:quorate:problem:not-found", status: 404, title: no such path, detail: there is nothing at /kvv}
    key-not-found:
      summary: the key does not exist
      value:
        type: urn:quorate:problem:key-not-found
        status: 404
        title: the key does not exist
        detail: there is no key config/db at revision 42
    lease-not-found:
      summary: there is no such lease
      value:
        type: urn:quorate:problem:lease-not-found
        status: 404
        title: there is no such lease
        detail: there is no lease 694d7f3b2a10c805
    member-not-found:
      summary: there is no such member
      value:
        type: urn:quorate:problem:member-not-found
        status: 404
        title: there is no such member
        detail: no member is called n9
    method-not-allowed:
      summary: the path does not have this method
      value:
        type: urn:quorate:problem:method-not-allowed
        status: 405
        title: the path does not have this method
        detail: /txn does not have GET
    conflict:
      summary: the change conflicts with the current state
      value:
        type: urn:quorate:problem:conflict
        status: 409
        title: the change conflicts with the current state
        detail: another change is in progress
    would-lose-quorum:
      summary: the cluster would lose its quorum
      value:
        type: urn:quorate:problem:would-lose-quorum
        status: 409
        title: the cluster would lose its quorum
        detail: too few of the other voters respond
    locked:
      summary: another client holds the lock
      value:
        type: urn:quorate:problem:locked
        status: 409
        title: another client holds the lock
        detail: worker-1 holds the lock jobs
    answer-not-kept:
      summary: the write was applied, and its response is not kept
      value:
        type: urn:quorate:problem:answer-not-kept
        status: 409
        title: the write was applied, and its response is not kept
        detail: the write was applied at revision 42
    compacted:
      summary: the revision is no longer kept
      value:
        type: urn:quorate:problem:compacted
        status: 410
        title: the revision is no longer kept
        detail: the history begins at revision 40
    precondition-failed:
      summary: the key does not meet the request's condition
      value:
        type: urn:quorate:problem:precondition-failed
        status: 412
        title: the key does not meet the request's condition
        detail: at revision 43 the key does not exist
    too-large:
      summary: the key or the value is too large
      value:
        type: urn:quorate:problem:too-large
        status: 413
        title: the key or the value is too large
        detail: the value is larger than 1048576 bytes
    uri-too-long:
      summary: the path and the query are too long
      value:
        type: urn:quorate:problem:uri-too-long
        status: 414
        title: the path and the query are too long
        detail: the path and the query are longer than 64 KiB
    idempotency-key-reused:
      summary: the key is that of another request
      value:
        type: urn:quorate:problem:idempotency-key-reused
        status: 422
        title: the key is that of another request
        detail: this Idempotency-Key was sent with another request
    too-many-logins:
      summary: too many authentication attempts have failed
      value:
        type: urn:quorate:problem:too-many-logins
        status: 429
        title: too many authentication attempts have failed
        detail: try again in a few seconds
    headers-too-large:
      summary: the headers are too large
      value:
        type: urn:quorate:problem:headers-too-large
        status: 431
        title: the headers are too large
        detail: the request has more than 100 headers
    storage:
      summary: the node's storage failed
      value:
        type: urn:quorate:problem:storage
        status: 500
        title: the node's storage failed
        detail: the store could not be read
    internal:
      summary: the node failed
      value:
        type: urn:quorate:problem:internal
        status: 500
        title: the node failed
        detail: the Raft task has stopped
    no-leader:
      summary: no leader is known
      value: {type: "urn:quorate:problem:no-leader", status: 503, title: no leader is known, detail: no leader is known}
    leader-changed:
      summary: the leader changed
      value:
        type: urn:quorate:problem:leader-changed
        status: 503
        title: the leader changed
        detail: the leader changed during the request
    unreachable:
      summary: the cluster cannot be reached
      value:
        type: urn:quorate:problem:unreachable
        status: 503
        title: the cluster cannot be reached
        detail: the leader cannot be reached
    timeout:
      summary: the deadline passed
      value:
        type: urn:quorate:problem:timeout
        status: 503
        title: the deadline passed
        detail: the deadline passed before anything was done
    overloaded:
      summary: the node is overloaded
      value:
        type: urn:quorate:problem:overloaded
        status: 503
        title: the node is overloaded
        detail: too many requests are in flight
    stopping:
      summary: the node is stopping
      value:
        type: urn:quorate:problem:stopping
        status: 503
        title: the node is stopping
        detail: the node is stopping
    removed:
      summary: the node was removed from its cluster
      value:
        type: urn:quorate:problem:removed
        status: 503
        title: the node was removed from its cluster
        detail: the node was removed from its cluster
    not-admitted:
      summary: the cluster refuses the node
      value:
        type: urn:quorate:problem:not-admitted
        status: 503
        title: the cluster refuses the node
        detail: the node has another token than the cluster
    not-live:
      summary: the node is not live
      value:
        type: urn:quorate:problem:not-live
        status: 503
        title: the node is not live
        detail: the node has stopped
    not-ready:
      summary: the node is not ready
      value:
        type: urn:quorate:problem:not-ready
        status: 503
        title: the node is not ready
        detail: the node is starting; its log says what it waits for
    outcome-unknown:
      summary: the write may or may not be applied
      value:
        type: urn:quorate:problem:outcome-unknown
        status: 504
        title: the write may or may not be applied
        detail: the leader changed
    disk-full:
      summary: the disk is full
      value:
        type: urn:quorate:problem:disk-full
        status: 507
        title: the disk is full, or the quota is reached
        detail: the store has reached its quota
