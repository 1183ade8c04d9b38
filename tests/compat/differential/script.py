"""A script is a list of steps, stored as one line of JSON per step.

    {"do": "Range", "request": {"key": "a", "revision": "now-2"}}

A request has etcd's field names. Bytes are Latin-1 text, or a count of `x` bytes. A number can be a name with an
offset, resolved when the step runs, so that the step keeps its meaning when earlier steps are removed.
"""

import json
import re
from typing import NamedTuple

from aetcd.rpc import rpc_pb2 as rpc


class Method(NamedTuple):
    service: str
    route: str
    request: type
    response: type


METHODS = {
    "Range": Method("KV", "kv/range", rpc.RangeRequest, rpc.RangeResponse),
    "Put": Method("KV", "kv/put", rpc.PutRequest, rpc.PutResponse),
    "DeleteRange": Method("KV", "kv/deleterange", rpc.DeleteRangeRequest, rpc.DeleteRangeResponse),
    "Txn": Method("KV", "kv/txn", rpc.TxnRequest, rpc.TxnResponse),
    "Compact": Method("KV", "kv/compaction", rpc.CompactionRequest, rpc.CompactionResponse),
    "LeaseGrant": Method("Lease", "lease/grant", rpc.LeaseGrantRequest, rpc.LeaseGrantResponse),
    "LeaseRevoke": Method("Lease", "lease/revoke", rpc.LeaseRevokeRequest, rpc.LeaseRevokeResponse),
    "LeaseKeepAlive": Method("Lease", "lease/keepalive", rpc.LeaseKeepAliveRequest, rpc.LeaseKeepAliveResponse),
    "LeaseTimeToLive": Method("Lease", "lease/timetolive", rpc.LeaseTimeToLiveRequest, rpc.LeaseTimeToLiveResponse),
    "LeaseLeases": Method("Lease", "lease/leases", rpc.LeaseLeasesRequest, rpc.LeaseLeasesResponse),
    "Watch": Method("Watch", "watch", rpc.WatchRequest, rpc.WatchResponse),
}


def dumps(steps):
    return "".join(json.dumps(step) + "\n" for step in steps)


def loads(text):
    """Raises ValueError if the text is not a script."""
    steps = [json.loads(line) for line in text.splitlines() if line.strip()]
    for step in steps:
        try:
            if step["do"] not in ("HalfClose", "Close"):
                request_of(step, lambda name, key: 0)
        except (KeyError, TypeError, AttributeError) as error:
            raise ValueError(f"{json.dumps(step)} is no step ({error!r})") from None
    return steps


def request_of(step, look_up):
    """The message of a step. `look_up(name, key)` gives the number for a name in a message with this key."""
    kind = METHODS[step["do"]].request
    return kind(**_resolved(kind.DESCRIPTOR, step.get("request", {}), look_up))


def in_span(span, key):
    """Whether the key is in the range of a message with `key` and `range_end`."""
    first = span.key or b"\0"
    if not span.range_end:
        return key == first
    return first <= key and (span.range_end == b"\0" or key < span.range_end)


def _resolved(descriptor, fields, look_up):
    def resolve(field, value):
        if isinstance(value, list):
            return [resolve(field, one) for one in value]
        if field.message_type:
            return _resolved(field.message_type, value, look_up)
        if field.type == field.TYPE_BYTES:
            return _bytes(value)
        if isinstance(value, str):
            name, offset = re.fullmatch(r"(now|compacted|chosen|modified|created)([+-]\d+)?", value).groups()
            return look_up(name, _bytes(fields.get("key", ""))) + int(offset or 0)
        return value

    return {name: resolve(descriptor.fields_by_name[name], value) for name, value in fields.items()}


def _bytes(value):
    return b"x" * value if isinstance(value, int) else value.encode("latin-1")
