"""The rows of the table, in their order. The sizes follow from the default limits and a memory limit of 1 GiB."""

import asyncio
import json
from base64 import b64encode
from dataclasses import dataclass
from typing import Callable

import data
from client import OK, Http, Rest, Rpc
from data import FIRST_LEASE, KEYS, LARGE_LEASE, LEASES, LONG_TTL_S, PASSWORD, VALUE, Revisions, key, scaled
from harness.protobuf import decode, message
from messages import delete_op, framed, get, get_op, nested_txn, prefix, put, put_op, revision_of, txn, values_differ, watch


@dataclass
class Case:
    name: str
    run: Callable
    needs: tuple
    # The outcome that must occur, or the case has not measured what its name says.
    expects: str | None
    # An outcome that it must never get.
    never: str | None
    # How much longer than other cases this one may take.
    extra_s: int


CASES = []


def case(name, *needs, expects=OK, never=None, extra_s=0):
    def add(run):
        CASES.append(Case(name, run, needs, expects, never, extra_s))
        return run

    return add


def repeated(name, clients, requests, *needs, **options):
    """A case in which several clients repeat the same requests."""
    return case(f"{name} ({clients} at once)", *needs, **options)(lambda noise: noise.repeat(clients, *requests))


def first(count):
    return key(0), key(scaled(count))


def base64(text):
    return b64encode(text.encode()).decode()


EVERYTHING = ("\0", "\0")
# Sending the whole store several times takes up to 19 s on two idle cores.
WHOLE_STORE_S = 60
WORK_BUDGET, RESPONSE_SIZE, OVERLOADED = "refused: work budget", "refused: response size", "refused: overloaded"
# A response may take 96 MiB, and each key counts with an overhead of 160 bytes.
KEYS_THAT_FIT = (96 << 20) // (160 + len(key(0)) + len(VALUE)) * 99 // 100
LARGEST_RANGE = Rpc("KV/Range", get(*first(KEYS_THAT_FIT)))
LARGEST_PUT = Rpc("KV/Put", put("blob", bytes(scaled((1536 << 10) - 1024)), prev_kv=True))
LARGEST_REST_PUT = Rest("PUT /kv/blob", data.document(2 + scaled((1 << 20) - 2)))
# Each operation counts as three of the 100,000 rows.
TINY_OPERATIONS = Rpc("KV/Txn", nested_txn([scaled(32), 32, 31], lambda n: delete_op(f"t{n}")))
# Each prefix has 1,000 keys.
REST_READS = [{"get": {"prefix": f"k/00{n:02}", "limit": 400}} for n in range(scaled(96))]


def writing_txn(*operations, conditions=()):
    return Rpc("KV/Txn", txn([*operations, put_op("written")], conditions))


@case("no load", expects=None)
async def _(noise):
    await noise.until_deadline()


# ---- Reads

repeated("Range: whole store", 4, [Rpc("KV/Range", get(*EVERYTHING))], extra_s=WHOLE_STORE_S)
repeated("Range: whole store, sorted by value", 4, [Rpc("KV/Range", get(*EVERYTHING, by_value=True))], expects=RESPONSE_SIZE)
repeated("RangeStream: whole store", 4, [Rpc("KV/RangeStream", get(*EVERYTHING))], extra_s=WHOLE_STORE_S)
repeated("Range: 96 MiB", 8, [LARGEST_RANGE])
repeated("Range: whole store, count_only", 8, [Rpc("KV/Range", get(*EVERYTHING, count_only=True))])
repeated("Range: whole store, sorted by value, limit 1,000", 4, [Rpc("KV/Range", get(*prefix("k/"), 1000, by_value=True))])
repeated(
    "Range: largest response, JSON gateway",
    4,
    [Rest("POST /v3/kv/range", dict(zip(("key", "range_end"), map(base64, first(KEYS_THAT_FIT)))))],
)


@case("Range: 96 MiB, old revision (4 at once)", data.overwrites)
async def _(noise):
    await noise.repeat(4, Rpc("KV/Range", get(key(KEYS - scaled(KEYS_THAT_FIT)), key(KEYS), revision=Revisions.loaded)))


repeated("Txn, read-only: 128 ranges, largest response", 4, [Rpc("KV/Txn", txn([get_op(*first(KEYS_THAT_FIT // 128))] * 128))])
repeated(
    "Txn, read-only: 128 counts of the whole store",
    2,
    [Rpc("KV/Txn", txn([get_op(*EVERYTHING, count_only=True)] * 128))],
    expects=WORK_BUDGET,
)
repeated("GET /kv: pages of 1,000 keys", 8, [Rest("GET /kv?prefix=k/&limit=1000")])
repeated("GET /kv: limit=all", 2, [Rest("GET /kv?prefix=k/&limit=all")], extra_s=WHOLE_STORE_S)
repeated("GET /kv: delimiter, 100,000 groups", 4, [Rest(f"GET /kv?prefix=k/&delimiter=/&limit={limit}") for limit in (1000, "all")])
repeated("GET /history: pages of 4 MiB", 8, [Rest("GET /history/versions?limit=1000")], data.versions)

# ---- Writes

repeated("Txn, writing: reads 99,900 rows", 4, [writing_txn(get_op(*first(99_900), count_only=True))])
repeated("Txn, writing: reads 127 MiB", 4, [writing_txn(conditions=[values_differ(*prefix("large/"))])], data.large_values)
repeated("Txn, writing: returns 50,000 keys", 4, [writing_txn(get_op(*first(50_000)))])
repeated("Txn, writing: above the budget", 8, [writing_txn(*[get_op(*EVERYTHING, count_only=True)] * 127)], expects=WORK_BUDGET)
repeated("Txn, writing: 10,648 nested puts", 4, [Rpc("KV/Txn", nested_txn([scaled(22), 22, 22], lambda n: put_op(f"n/{n}")))])
repeated("Txn, writing: 31,744 tiny operations", 4, [TINY_OPERATIONS])
repeated(
    "Txn, writing: 216,000 tiny operations",
    8,
    [Rpc("KV/Txn", nested_txn([scaled(60), 60, 60], lambda _: delete_op("t")))],
    expects=WORK_BUDGET,
)
repeated(
    "POST /txn: reads 96,000 rows; writes 2 MiB",
    4,
    [
        Rest("POST /txn", {"then": [*REST_READS, {"put": {"key": "written", "value": 1}}]}),
        Rest("POST /txn", {"then": [{"put": {"key": f"wide/{n}", "value": "v" * scaled(16_000)}} for n in range(128)]}),
    ],
)
repeated("Put: 1.5 MiB", 4, [LARGEST_PUT])
repeated("PUT, GET /kv/{key}: 1 MiB", 4, [LARGEST_REST_PUT, Rest("GET /kv/blob")])


@case("DeleteRange, DELETE /kv, revocations: 1,000 keys")
async def _(noise):
    lease = FIRST_LEASE - 1
    grant = Rpc("Lease/LeaseGrant", message(LONG_TTL_S, lease))
    fill = Rpc("KV/Txn", nested_txn([scaled(10), 100], lambda n: put_op(f"d/{n}", VALUE, lease)))
    await noise.repeat(
        1,
        *(grant, fill, Rpc("KV/DeleteRange", message(*prefix("d/"), True))),
        *(fill, Rest("DELETE /kv/d/0"), Rest("DELETE /kv?prefix=d/")),
        *(fill, Rpc("Lease/LeaseRevoke", message(lease))),
        *(grant, fill, Rest(f"DELETE /leases/{lease:016x}")),
    )


# ---- Watches


async def watch_streams(noise, streams, requests, read=True, confirm=True):
    """Opens streams on up to 16 connections. Each creates the watchers requests(number of the stream)."""
    connections = [await noise.connect(read=read) for _ in range(min(16, streams))]
    await asyncio.gather(*(noise.watch(connections[n % 16], requests(n), confirm) for n in range(streams)))


async def keep_open(work, noise):
    """Keeps what the work has opened until the deadline, and for at least a second."""
    await work
    await asyncio.gather(asyncio.sleep(1), noise.until_deadline())


@case("Watch: 10,000 watchers of single keys resume before the load", expects="open")
async def _(noise):
    def requests(stream):
        return [watch(key((stream * 20 + n) * 97 % KEYS), revision=Revisions.empty + 1) for n in range(20)]

    await keep_open(watch_streams(noise, scaled(500), requests, confirm=False), noise)


@case("Watch: 3,000 watchers of quiet prefixes resume before the load", expects="watchers")
async def _(noise):
    def requests(stream):
        return [watch(*prefix(f"quiet/{stream}/{n}/"), Revisions.empty + 1) for n in range(6)]

    await keep_open(watch_streams(noise, scaled(500), requests), noise)


def resume_all(_):
    return [watch(*prefix("k/"), Revisions.empty + 1, prev_kv=True)]


@case("Watch: 200 watchers of all keys resume before the load", expects="open")
async def _(noise):
    await keep_open(watch_streams(noise, scaled(200), resume_all, confirm=False), noise)


@case("Watch: a stream with the most watchers is closed", expects="refused: watcher memory")
async def _(noise):
    await keep_open(watch_streams(noise, 1, lambda _: [watch("quiet")] * scaled(360_000)), noise)


@case("Watch: keys of 4 KiB until memory is used up", expects="refused: watcher memory")
async def _(noise):
    def requests(stream):
        return [watch(*prefix(f"{stream}/{n}/".rjust(4096, "q"))) for n in range(scaled(6_000))]

    await keep_open(watch_streams(noise, 8, requests), noise)


@case("Watch: fan-out of small puts to 10,000 watchers")
async def _(noise):
    await watch_streams(noise, scaled(100), lambda _: [watch("fan")] * 100)
    await noise.repeat(1, Rpc("KV/Put", put("fan", VALUE)), pause_s=0.01)


@case("Watch: fan-out of 1.5 MiB to 500 watchers", never=OVERLOADED)
async def _(noise):
    await watch_streams(noise, scaled(500), lambda _: [watch("blob", prev_kv=True)])
    await noise.repeat(1, LARGEST_PUT, pause_s=0.1)


@case("Watch: 1,000 streams that are not read", never=OVERLOADED)
async def _(noise):
    await watch_streams(noise, scaled(1000), lambda _: [watch("blob", prev_kv=True), *resume_all(_)], read=False, confirm=False)
    await noise.repeat(1, LARGEST_PUT, pause_s=0.1)


@case("GET /watch: 200 resume before the load, half are not read", expects="open")
async def _(noise):
    request = Rest(f"GET /watch?prefix=k/&prev=true&from_revision={Revisions.empty + 1}")
    await noise.until_deadline(*(noise.hold(request, read=n % 2 == 0) for n in range(scaled(200))))


# ---- Leases, locks and elections

repeated("LeaseLeases, GET /leases: 50,000 leases", 8, [Rpc("Lease/LeaseLeases"), Rest("GET /leases?limit=1000")], data.leases)
repeated(
    "LeaseTimeToLive, GET /leases/{id}: 100,000 keys",
    8,
    [Rpc("Lease/LeaseTimeToLive", message(LARGE_LEASE, True)), Rest(f"GET /leases/{LARGE_LEASE:016x}")],
)


@case("LeaseKeepAlive: 8 streams renew 50,000 leases; REST grants and renewals", data.leases, expects="renewals")
async def _(noise):
    async def renew(ids):
        stream = noise.open(await noise.connect(), "Lease/LeaseKeepAlive", keep=True)
        await stream.send(framed(message(ids[0])))
        response_bytes = sum(5 + len(response) for response in await stream.messages(1))
        stream.keep, requests = False, b"".join(framed(message(lease)) for lease in ids)
        try:
            while not stream.outcome:
                await stream.send(requests)
                await asyncio.sleep(0)
        finally:
            # An estimate: the responses differ by a few bytes.
            noise.outcomes["renewals"] += response_bytes and stream.received_bytes // response_bytes

    await asyncio.gather(
        noise.until_deadline(*(renew(range(FIRST_LEASE + n, FIRST_LEASE + LEASES, 8)) for n in range(min(8, LEASES)))),
        noise.repeat(2, Rest("POST /leases", {"ttl": LONG_TTL_S}), Rest(f"POST /leases/{LARGE_LEASE:016x}/renew")),
    )


async def contend(noise, take_turn):
    """1,000 clients queue up, again after each turn. They all leave at the deadline."""

    async def client(connection, lease):
        while not connection.is_closed:
            await take_turn(connection, lease)

    connections = [await noise.connect() for _ in range(8)]
    # In the queue, the first turn may not end before the deadline.
    await take_turn(connections[0], FIRST_LEASE)
    await noise.until_deadline(*(client(connections[n % 8], FIRST_LEASE + n) for n in range(scaled(1000))))


@case("Lock: queue of 1,000", data.leases)
async def _(noise):
    async def take_turn(connection, lease):
        held = await noise.call(connection, Rpc("Lock/Lock", message("lock", lease)), keep=True)
        if held.outcome == OK:
            await noise.call(connection, Rpc("Lock/Unlock", message(decode(held.body)[2])))

    await contend(noise, take_turn)


@case("Election: 1,000 candidates, 200 observers", data.leases)
async def _(noise):
    async def take_turn(connection, lease):
        won = await noise.call(connection, Rpc("Election/Campaign", message("election", lease, VALUE)), keep=True)
        if won.outcome == OK:
            leader = decode(won.body)[2]
            await noise.call(connection, Rpc("Election/Proclaim", message(leader, "elected")))
            await noise.call(connection, Rpc("Election/Leader", message("election")))
            await noise.call(connection, Rpc("Election/Resign", message(leader)))

    observers = await noise.connect()
    for _ in range(scaled(200)):
        await noise.open(observers, "Election/Observe").send(framed(message("election")), end=True)
    await contend(noise, take_turn)


@case("/locks: queue of 1,000")
async def _(noise):
    async def hold_once(connection):
        held = await noise.call(connection, Rest("POST /locks/job", {"ttl": LONG_TTL_S, "holder": "h" * 1024}), keep=True)
        if held.outcome == OK:
            await noise.call(connection, Rest("GET /locks/job"))
            await noise.call(connection, Rest(f"DELETE /locks/job?token={json.loads(held.body)['token']}"))

    async def client():
        connection = await noise.connect(Http)
        while not connection.is_closed:
            await hold_once(connection)

    # In the queue, the first holder may not get to its release before the deadline.
    await hold_once(await noise.connect(Http))
    await noise.until_deadline(*(client() for _ in range(scaled(1000))))


# ---- Maintenance


@case("Hash, HashKV (2 at once)")
async def _(noise):
    await asyncio.gather(noise.repeat(1, Rpc("Maintenance/Hash")), noise.repeat(1, Rpc("Maintenance/HashKV", message(Revisions.loaded))))


repeated("Snapshot", 2, [Rpc("Maintenance/Snapshot")], extra_s=WHOLE_STORE_S)
repeated("GET /cluster/snapshot", 2, [Rest("GET /cluster/snapshot")], extra_s=WHOLE_STORE_S)
repeated("GET /cluster/usage", 2, [Rest("GET /cluster/usage?prefix=k/")])


@case("GET /cluster/writers: 1,000 revisions (8 at once)")
async def _(noise):
    revisions = ",".join(str(max(1, Revisions.loaded - n)) for n in range(1000))
    await noise.repeat(8, Rest(f"GET /cluster/writers?revisions={revisions}"), Rest(f"GET /cluster/writers?key={key(0)}"))


@case("PUT /cluster/limits: the first, which counts all bytes")
async def _(noise):
    await asyncio.gather(noise.once(Rest("PUT /cluster/limits", {"quota_bytes": 64 << 30})), noise.until_deadline())


repeated("GET /metrics", 8, [Rest("GET /metrics")])
repeated("POST /cluster/scrub", 4, [Rest("POST /cluster/scrub")])
repeated("GET /cluster/metrics", 8, [Rest("GET /cluster/metrics")])
repeated(
    "members, alarms, status, probes, settings, pages",
    4,
    [
        *map(Rpc, ["Cluster/MemberList", "Maintenance/Status", "Maintenance/Alarm", "Maintenance/Downgrade", "Health/Check"]),
        *(Rest(f"GET /cluster/{name}") for name in "health nodes history limits slow clients log-level".split()),
        *(Rest(f"GET /{name}") for name in "healthz livez livez/serializable_read readyz readyz/linearizable_read health".split()),
        *(Rest(f"GET /{name}") for name in ["", "version", "openapi.json", "ui", "ui/", "ui/app.js"]),
        *(Rest(f"OPTIONS /{name}") for name in ["", "health", "version", "livez", "readyz"]),
        Rest("PUT /cluster/history", {"keep_seconds": 3600}),
        Rest("PUT /cluster/log-level", {"level": "info"}),
    ],
)

# ---- Connections and memory


@case("HTTP/2: 50 connections send frames of one byte", expects="open")
async def _(noise):
    async def send(method, start):
        stream = noise.open(await noise.connect(), method)
        await stream.send(start)
        await stream.send_tiny_frames(scaled(1_000_000))

    # The node reads the frames of the put, and leaves those that follow the health request unread.
    starts = [("KV/Put", framed(bytes(1 << 20))[:5]), ("Health/Watch", framed(b""))]
    await noise.until_deadline(*(send(*start) for start in starts * 25))


async def idle_connections(noise, count):
    for n in range(scaled(count)):
        await (noise.connect() if n % 2 else noise.connect(Http))
        noise.outcomes["connected"] += 1


@case("5,000 idle connections, half of them HTTP/2", expects="connected")
async def _(noise):
    await keep_open(idle_connections(noise, 5000), noise)


async def stalled_uploads(noise, count):
    async def grpc():
        await noise.open(await noise.connect(), "KV/Put").send(LARGEST_PUT.data[:-1])

    await noise.until_deadline(*(one for _ in range(scaled(count // 2)) for one in (grpc(), noise.hold(LARGEST_REST_PUT, body_bytes=-1))))


case("400 stalled uploads, half of them HTTP/2", expects="open")(lambda noise: stalled_uploads(noise, 400))


async def unread_responses(noise, count, request):
    for _ in range(scaled(count)):
        await noise.open(await noise.connect(read=False), request.method).send(request.data, end=True)


@case("Range: 500 responses of 3 MiB that are not read", expects="open")
async def _(noise):
    await keep_open(unread_responses(noise, 500, Rpc("KV/Range", get(key(0), key(12_000)))), noise)


@case("all at once: ranges, transactions, puts, watchers, unread responses, uploads, connections")
async def _(noise):
    await idle_connections(noise, 1200)
    await asyncio.gather(
        noise.repeat(4, LARGEST_RANGE),
        noise.repeat(2, TINY_OPERATIONS),
        noise.repeat(4, LARGEST_PUT),
        noise.repeat(4, Rest("GET /kv?prefix=k/&limit=1000")),
        noise.until_deadline(
            watch_streams(noise, 4, lambda _: [watch(*prefix("q" * 4096))] * scaled(1000), confirm=False),
            watch_streams(noise, scaled(200), resume_all, read=False, confirm=False),
            unread_responses(noise, 100, Rpc("KV/Range", get(*first(4000)))),
        ),
        stalled_uploads(noise, 100),
    )


# ---- These come last: authentication stays enabled, and compaction continues in the background


@case("users and roles: changes and lists")
async def _(noise):
    permission = message(2, *prefix("k/"))
    await noise.repeat(
        1,
        Rpc("Auth/UserAdd", message("u", PASSWORD)),
        Rpc("Auth/UserChangePassword", message("u", PASSWORD)),
        Rpc("Auth/RoleAdd", message("r")),
        Rpc("Auth/RoleGrantPermission", message("r", permission)),
        Rpc("Auth/UserGrantRole", message("u", "r")),
        Rpc("Auth/UserGet", message("u")),
        Rpc("Auth/RoleGet", message("r")),
        *map(Rpc, ["Auth/UserList", "Auth/RoleList", "Auth/AuthStatus", "Auth/AuthDisable"]),
        Rpc("Auth/UserRevokeRole", message("u", "r")),
        Rpc("Auth/RoleRevokePermission", message("r", *prefix("k/"))),
        Rpc("Auth/RoleDelete", message("r")),
        Rpc("Auth/UserDelete", message("u")),
        Rest("POST /auth/users", {"name": "u", "password": PASSWORD}),
        Rest("PUT /auth/users/u/password", {"password": PASSWORD}),
        Rest("POST /auth/roles", {"name": "r"}),
        Rest("PUT /auth/roles/r/permissions?prefix=k/", {"access": "read"}),
        Rest("PUT /auth/users/u/roles/r"),
        *(Rest(f"GET /auth{path}") for path in ["", "/users", "/users/u", "/roles", "/roles/r"]),
        *(Rest(f"DELETE /auth/{path}") for path in ["users/u/tokens", "users/u/roles/r", "roles/r/permissions?prefix=k/", "roles/r", "users/u"]),
        Rest("PUT /auth", {"enabled": False}),
    )


repeated(
    "authentication with passwords",
    32,
    [
        Rpc("Auth/Authenticate", message("ann", PASSWORD)),
        Rest("POST /auth/login", {"name": "ann", "password": PASSWORD}),
        Rest("GET /auth/me"),
        Rpc("Auth/AuthEnable"),
    ],
    data.authentication,
)


@case("Compact of the whole history, then Defragment", data.overwrites, extra_s=240)
async def _(noise):
    revision = revision_of(await noise.cluster.call(Rpc("KV/Range", get("probe"))))
    await noise.once(Rpc("KV/Compact", message(revision)))
    await asyncio.gather(noise.once(Rpc("Maintenance/Defragment")), noise.until_deadline())


# ---- Large deletes. They come last, since they empty the store.


async def until_swept(noise, request):
    """Sends a request that deletes all keys, and waits for the event of the last one."""
    stream = noise.open(await noise.connect(), "Watch/Watch", keep=True)
    await stream.send(watch(key(KEYS - 1)))
    await stream.messages(1)
    await noise.once(request)
    await stream.messages(1)


@case("DeleteRange of the whole store, until its last event", extra_s=120)
async def _(noise):
    await until_swept(noise, Rpc("KV/DeleteRange", message(*prefix("k/"))))


@case("LeaseRevoke with as many keys, until its last event", data.leased_keys, extra_s=120)
async def _(noise):
    await until_swept(noise, Rpc("Lease/LeaseRevoke", message(LARGE_LEASE)))
