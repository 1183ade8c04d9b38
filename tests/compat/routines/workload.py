"""The writes between the routines. Each can be retried without taking effect twice."""

import base64
import contextlib
import http.client
import json
import random

from machine import Failure, Rejected
from side import PATIENCE_S

KEYS = [f"key{number}" for number in range(6)]
ALL_KEYS = {"key": "AA==", "range_end": "AA=="}
# Longer than any sequence, so that no lease expires.
LEASE_TTL_S = 7200


def write(side, seed):
    """Returns the events of the writes, as a watch from the current revision has received them at each voter."""
    rng = random.Random(seed)
    voters = side.each(side.after.voters - side.after.stopped)
    client = Client(side, rng.choice(voters))
    first = client.revision()
    with contextlib.ExitStack() as stack:
        watches = {voter.name: stack.enter_context(_watch(voter, first)) for voter in voters}
        for number in range(rng.randint(2, 6)):
            _write_one(client, rng, seed * 10 + number)
        client.put(rng.choice(KEYS), f"last of {seed}")
        last = client.revision()
        events = {name: _events(name, watch, first, last) for name, watch in watches.items()}
    if rng.random() < 0.3:
        client.call("kv/compaction", done_if="has been compacted", revision=rng.randint(first + 1, last))
    return events


def _write_one(client, rng, unique):
    key = rng.choice(KEYS)
    match rng.choice(["put", "put", "put", "delete", "lease", "revoke", "role"]):
        case "put":
            client.put(key, f"value {unique}")
        case "delete":
            client.change(key, {"request_delete_range": {"key": _encode(key)}})
        case "lease":
            client.call("lease/grant", done_if="already exists", ID=unique, TTL=LEASE_TTL_S)
            client.put(key, f"value {unique}", lease=unique)
        case "revoke":
            # The list is not linearizable by itself.
            client.revision()
            leases = sorted(lease["ID"] for lease in client.call("lease/leases").get("leases", []))
            if leases:
                client.call("lease/revoke", done_if="not found", ID=leases[0])
        case "role":
            # This advances the auth revision.
            client.call("auth/role/add", done_if="already exists", name=f"role{unique}")


class Client:
    def __init__(self, side, machine):
        self.side = side
        self.machine = machine

    def call(self, path, done_if=None, **body):
        """`done_if` is a part of the error which means that an earlier attempt has succeeded."""

        def attempt():
            try:
                return self.machine.call(path, **body)
            except Rejected as error:
                if done_if and done_if in str(error):
                    return True
                raise

        return self.side.wait(f"{path} at {self.machine.name}", attempt)

    def revision(self):
        return int(self.call("kv/range", count_only=True, **ALL_KEYS)["header"]["revision"])

    def put(self, key, value, lease=0):
        self.change(key, {"request_put": {"key": _encode(key), "value": _encode(value), "lease": lease}})

    def change(self, key, operation):
        found = self.call("kv/range", key=_encode(key)).get("kvs", [])
        revision = found[0]["mod_revision"] if found else 0
        unchanged = {"key": _encode(key), "target": "MOD", "result": "EQUAL", "mod_revision": revision}
        self.call("kv/txn", compare=[unchanged], success=[operation])


def readable(kv):
    return {
        "key": base64.b64decode(kv["key"]).decode(),
        "value": base64.b64decode(kv.get("value", "")).decode(),
        **{field: int(kv.get(field, 0)) for field in ["version", "lease", "create_revision", "mod_revision"]},
    }


@contextlib.contextmanager
def _watch(machine, revision):
    request = {"create_request": {**ALL_KEYS, "start_revision": revision, "prev_kv": True}}
    with contextlib.closing(http.client.HTTPConnection(machine.address, timeout=PATIENCE_S)) as connection:
        connection.request("POST", "/v3/watch", json.dumps(request))
        yield connection.getresponse()


def _events(name, watch, first, last):
    """Omits those of `first`, which belong to an earlier step, and do not exist after a jump."""
    events = []
    while not events or events[-1]["kv"]["mod_revision"] < last:
        line = watch.readline()
        result = json.loads(line or "{}").get("result")
        if result is None or result.get("canceled"):
            raise Failure(f"the current revision is not watchable: {name} at {first}: {line}")
        for event in result.get("events", []):
            previous = readable(event["prev_kv"]) if "prev_kv" in event else None
            events.append({"type": event.get("type", "PUT"), "kv": readable(event["kv"]), "previous": previous})
    return [event for event in events if event["kv"]["mod_revision"] > first]


def _encode(text):
    return base64.b64encode(text.encode()).decode()
