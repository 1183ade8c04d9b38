# The root document: point OpenAPI tools at this file. The server sets `info.version` to its own version.
openapi: 3.1.0
info:
  title: Quorate
  version: 0.1.0
  summary: A durable, linearizable key-value store.
  license: {name: MIT or Apache-2.0, identifier: MIT OR Apache-2.0}
  description: |
    Any node accepts any request. Every path with GET also has HEAD. No response may be cached.

    A key is any 1 to 4096 bytes. In JSON it is percent-encoded, ready for a path: decode it before you pass it to a
    client that encodes parameters itself. The revision counts the writes of the whole store.

    An error is `application/problem+json` (RFC 9457). If a write fails, its `outcome` says whether it was applied, was
    not, or may have been. With an `Idempotency-Key`, a write is always safe to retry.

    Later versions add response fields and problem types: a client should accept those that it does not know. etcd's API
    is served at the same address, and is not described here.
tags:
  - {name: keys, description: "Keys, their values and their history."}
  - {name: coordination, description: "Transactions, watches, leases and locks."}
  - {name: cluster, description: "Health, members, settings and backups."}
  - {name: insight, description: Diagnostics of how the store is used.}
  - {name: users, description: "Authentication, users, roles and permissions."}
  - {name: node, description: "Probes, metrics and pages of the responding node."}
security: [{}, {token: []}, {password: []}, {certificate: []}]

paths:
  /kv: {$ref: "keys.yaml#/paths/~1kv"}
  /kv/{key}: {$ref: "keys.yaml#/paths/~1kv~1%7Bkey%7D"}
  /history/{key}: {$ref: "keys.yaml#/paths/~1history~1%7Bkey%7D"}
  /txn: {$ref: "coordination.yaml#/paths/~1txn"}
  /watch: {$ref: "coordination.yaml#/paths/~1watch"}
  /leases: {$ref: "coordination.yaml#/paths/~1leases"}
  /leases/{id}: {$ref: "coordination.yaml#/paths/~1leases~1%7Bid%7D"}
  /leases/{id}/renew: {$ref: "coordination.yaml#/paths/~1leases~1%7Bid%7D~1renew"}
  /locks/{name}: {$ref: "coordination.yaml#/paths/~1locks~1%7Bname%7D"}
  /cluster/health: {$ref: "cluster.yaml#/paths/~1cluster~1health"}
  /cluster/nodes: {$ref: "cluster.yaml#/paths/~1cluster~1nodes"}
  /cluster/nodes/{name}: {$ref: "cluster.yaml#/paths/~1cluster~1nodes~1%7Bname%7D"}
  /cluster/nodes/{name}/promote: {$ref: "cluster.yaml#/paths/~1cluster~1nodes~1%7Bname%7D~1promote"}
  /cluster/leader: {$ref: "cluster.yaml#/paths/~1cluster~1leader"}
  /cluster/scrub: {$ref: "cluster.yaml#/paths/~1cluster~1scrub"}
  /cluster/history: {$ref: "cluster.yaml#/paths/~1cluster~1history"}
  /cluster/limits: {$ref: "cluster.yaml#/paths/~1cluster~1limits"}
  /cluster/snapshot: {$ref: "cluster.yaml#/paths/~1cluster~1snapshot"}
  /cluster/slow: {$ref: "diagnostics.yaml#/paths/~1cluster~1slow"}
  /cluster/clients: {$ref: "diagnostics.yaml#/paths/~1cluster~1clients"}
  /cluster/metrics: {$ref: "diagnostics.yaml#/paths/~1cluster~1metrics"}
  /cluster/usage: {$ref: "diagnostics.yaml#/paths/~1cluster~1usage"}
  /cluster/writers: {$ref: "diagnostics.yaml#/paths/~1cluster~1writers"}
  /cluster/log-level: {$ref: "diagnostics.yaml#/paths/~1cluster~1log-level"}
  /auth: {$ref: "auth.yaml#/paths/~1auth"}
  /auth/login: {$ref: "auth.yaml#/paths/~1auth~1login"}
  /auth/me: {$ref: "auth.yaml#/paths/~1auth~1me"}
  /auth/users: {$ref: "auth.yaml#/paths/~1auth~1users"}
  /auth/users/{name}: {$ref: "auth.yaml#/paths/~1auth~1users~1%7Bname%7D"}
  /auth/users/{name}/password: {$ref: "auth.yaml#/paths/~1auth~1users~1%7Bname%7D~1password"}
  /auth/users/{name}/tokens: {$ref: "auth.yaml#/paths/~1auth~1users~1%7Bname%7D~1tokens"}
  /auth/users/{name}/roles/{role}: {$ref: "auth.yaml#/paths/~1auth~1users~1%7Bname%7D~1roles~1%7Brole%7D"}
  /auth/roles: {$ref: "auth.yaml#/paths/~1auth~1roles"}
  /auth/roles/{name}: {$ref: "auth.yaml#/paths/~1auth~1roles~1%7Bname%7D"}
  /auth/roles/{name}/permissions: {$ref: "auth.yaml#/paths/~1auth~1roles~1%7Bname%7D~1permissions"}
  /: {$ref: "node.yaml#/paths/~1"}
  /openapi.json: {$ref: "node.yaml#/paths/~1openapi.json"}
  /ui: {$ref: "node.yaml#/paths/~1ui"}
  /metrics: {$ref: "node.yaml#/paths/~1metrics"}
  /healthz: {$ref: "node.yaml#/paths/~1healthz"}
  /livez: {$ref: "node.yaml#/paths/~1livez"}
  /livez/{check}: {$ref: "node.yaml#/paths/~1livez~1%7Bcheck%7D"}
  /readyz: {$ref: "node.yaml#/paths/~1readyz"}
  /readyz/{check}: {$ref: "node.yaml#/paths/~1readyz~1%7Bcheck%7D"}

components:
  securitySchemes:
    token: {type: http, scheme: bearer, description: A token from `POST /auth/login`.}
    password: {type: http, scheme: basic}
    certificate: {type: mutualTLS, description: The certificate's common name is the user name.}
