"""The contents of the store. A case names the preparations that it needs; each runs once, before the measurement."""

import json
import os

from client import Rest, Rpc
from harness.protobuf import message
from messages import put, put_op, revision_of, txn

KEYS_FULL = 10**6
KEYS = int(os.environ.get("KEYS", KEYS_FULL))
LONG_TTL_S = 86_400
# The lease of the first tenth of the keys, and the first of the many leases.
LARGE_LEASE, FIRST_LEASE = 1, 1000
PASSWORD = "neighbour"


def scaled(count):
    """A size for the full number of keys, reduced in proportion for a smaller store."""
    return max(1, count * min(KEYS, KEYS_FULL) // KEYS_FULL)


def key(number):
    """Keys are in folders of ten."""
    return f"k/{number // 10:06}/{number % 10}"


def document(size):
    return b'"' + os.urandom(size // 2 - 1).hex().encode() + b'"'


VALUE, MIB_VALUE = document(256), document(1 << 20)
LEASES = scaled(50_000)


class Revisions:
    """Before and after the keys were loaded."""

    empty = loaded = 0


def puts(numbers, lease=0):
    # Only the key differs between the operations, and encoding is what limits the speed of the load.
    before, after = put_op(key(0), VALUE, lease).split(key(0).encode())
    for at in range(0, len(numbers), 128):
        yield Rpc("KV/Txn", txn(before + key(number).encode() + after for number in numbers[at : at + 128]))


async def keys(cluster):
    Revisions.empty = revision_of(await cluster.call(Rpc("KV/Put", put("probe"))))
    await cluster.call(Rpc("Lease/LeaseGrant", message(LONG_TTL_S, LARGE_LEASE)))
    await cluster.call_all(puts(range(KEYS // 10), LARGE_LEASE), 8)
    await cluster.call_all(puts(range(KEYS // 10, KEYS)), 8)
    Revisions.loaded = revision_of(await cluster.call(Rpc("KV/Put", put("probe"))))


async def leased_keys(cluster):
    await cluster.call_all(puts(range(KEYS), LARGE_LEASE), 8)


async def overwrites(cluster):
    for _ in range(2):
        await cluster.call_all(puts(range(KEYS - KEYS // 10, KEYS)), 8)


async def versions(cluster):
    await cluster.call_all([Rpc("KV/Put", put("versions", document(4096)))] * scaled(5000), 32)


async def large_values(cluster):
    """127 MiB: just within the work budget."""
    await cluster.call_all((Rpc("KV/Put", put(f"large/{n:03}", MIB_VALUE)) for n in range(scaled(127))), 2)


async def leases(cluster):
    await cluster.call_all((Rpc("Lease/LeaseGrant", message(LONG_TTL_S, FIRST_LEASE + n)) for n in range(LEASES)), 256)


async def authentication(cluster):
    """Stays enabled. From then on both clients are root."""
    root = {"name": "root", "password": PASSWORD}
    await cluster.call(Rest("POST /auth/users", root))
    await cluster.call(Rest("PUT /auth/users/root/roles/root"))
    await cluster.call(Rest("POST /auth/users", {"name": "ann", "password": PASSWORD}))
    await cluster.call(Rest("PUT /auth", {"enabled": True}))
    cluster.token = json.loads(await cluster.call(Rest("POST /auth/login", root)))["token"]
