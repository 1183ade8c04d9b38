"""Generated stores, and all that a client can see of one."""

import hashlib
import json
import random

from nodes import b64


def fill(node, seed, steps=120):
    """Random puts, deletes, transactions and leases, with a compaction in the first half. Returns its revision."""
    rng, leases, compacted = random.Random(seed), [], None
    key = lambda: b64(rng.choice([b"a", b"a/", b"\xff\x00", b"k" * 300, b"\x01"]) + bytes([rng.randrange(6)]))

    def put():
        size = rng.choice([0, 10, 10, 100, 100, 5000, 5000, 300_000 if rng.random() < 0.2 else 1])
        return {"key": key(), "value": b64(rng.randbytes(size)), "lease": rng.choice([0, 0, *leases])}

    for step in range(steps):
        kind = rng.randrange(20)
        if step == steps // 3:
            # The events of the compacted revision include a delete.
            node.put("deleted at the compaction")
            compacted = int(node.call("kv/deleterange", key=b64("deleted at the compaction"))["header"]["revision"])
            node.call("kv/compaction", revision=compacted, physical=seed % 2 == 0)
        elif kind < 11:
            node.call("kv/put", **put())
        elif kind < 14:
            puts = {one["key"]: {"request_put": one} for one in (put() for _ in range(4))}
            node.call("kv/txn", success=list(puts.values()))
        elif kind < 17:
            node.call("kv/deleterange", key=key(), **({"range_end": key()} if kind == 16 else {}))
        elif kind < 19 or not leases:
            leases.append(
                node.call("lease/grant", TTL=rng.randrange(5000, 9000), ID=rng.choice([0, -rng.getrandbits(62)]))["ID"]
            )
        else:
            node.call("lease/revoke", ID=leases.pop(rng.randrange(len(leases))))
    node.put("last", str(seed))
    return compacted


def add_users(node):
    for role, permissions in [("root", []), ("app", [("READWRITE", "a", "b"), ("READ", "k", "")])]:
        node.call("auth/role/add", name=role)
        for kind, key, end in permissions:
            node.call("auth/role/grant", name=role, perm={"permType": kind, "key": b64(key), "range_end": b64(end)})
    for name, role in [("root", "root"), ("ann", "app"), ("robot", "app")]:
        node.call(
            "auth/user/add",
            name=name,
            **({"options": {"no_password": True}} if name == "robot" else {"password": f"{name}'s"}),
        )
        node.call("auth/user/grant", user=name, role=role)
    node.call("auth/enable")
    node.login("root", "root's")


def contents(node, compacted):
    """The keys at every revision, the events, the leases, the users and the roles."""
    digest = lambda value: hashlib.sha256(json.dumps(value, sort_keys=True).encode()).hexdigest()
    revision = node.revision()
    found = {f"keys at {at}": digest(node.range(revision=at).get("kvs")) for at in range(compacted, revision + 1)}
    for event in node.events(compacted + 1, revision):
        found[f"event {event['kv']['mod_revision']} {event['kv']['key']}"] = digest(event)
    try:
        node.range(revision=compacted - 1)
    except OSError as error:
        found["is compacted"] = "compacted" in str(error)
    for lease in node.call("lease/leases").get("leases", []):
        details = node.call("lease/timetolive", ID=lease["ID"], keys=True)
        found[f"lease {lease['ID']}"] = details["grantedTTL"], sorted(details.get("keys", []))
    for user in node.call("auth/user/list").get("users", []):
        found[f"user {user}"] = node.call("auth/user/get", name=user).get("roles")
    for role in set(node.call("auth/role/list").get("roles", [])) - {"root"}:
        found[f"role {role}"] = node.call("auth/role/get", role=role).get("perm")
    return found


def assert_same(expected, found):
    differ = [name for name in expected.keys() | found.keys() if expected.get(name) != found.get(name)]
    assert not differ, f"{len(differ)} of {len(expected)} items differ: {sorted(differ)[:5]}"
