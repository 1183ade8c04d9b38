"""Generates steps from a seed, independently of any response."""

import random

# 12 keys including the longest one: Go's sort is stable only up to that many elements.
KEYS = ["\0", "a", "a\0", "a/1", "a/2", "a\xff", "b", "b/1", "c", "\xff", "\xff\xff"]
VALUES = ["", "1", "2", "10", "\0", "\xfb\xff\xfe", '{"a": 1}', 300]
LEASES = [1, 1, 1, 2, 2, -5, 2**63 - 1, "chosen"]
STREAMS = 3

# Bodies that no encoder produces, sent to Range, Put and DeleteRange. Some are valid.
RAW_PROTOBUF = [
    "", "\n", "\n\x05a", "\x08\x01", "\x00\x00", "\x0f", "\xff" * 11, "\n\x01a\n\x01b", "\n\x01a\xf8\x07\x01",
    "\n\x01a\xfa\x07\x02hi", "\n\x81\x00a", "\n\x01a\x18", "\n\xff\xff\xff\xff\x0fa",
]
RAW_JSON = [
    "", " ", "{}", "{", "[]", "7", "no", '{"key": 1}', '{"key": null}', '{"key": "!"}', '{"key": {}}',
    '{"key": "YQ==", "unknown": [{}]}', '{"key": "YQ=="} more', '{"key": "YQ==", "limit": "x", "lease": "x"}',
    '{"key": "YQ==", "limit": 1.5, "lease": 1.5}', '{"key": "YQ==", "limit": "9223372036854775808"}',
    '{"key": "YQ==", "sort_order": "UP"}', '{"key": "YQ==", "prev_kv": 1, "keys_only": 1}',
    '{"key": "YQ==", "limit": null, "prev_kv": null}',
]


class Generator:
    def __init__(self, seed, protocol):
        self.random = random.Random(seed)
        self.protocol = protocol
        kinds = [
            (22, "Put", self.put), (20, "Range", self.range), (5, "DeleteRange", self.delete), (24, "Txn", self.txn),
            (0.3, "Txn", self.long_txn), (2, "Compact", self.compact), (5, "LeaseGrant", self.grant),
            (1.5, "LeaseRevoke", self.lease), (2, "LeaseKeepAlive", self.lease), (1, "LeaseLeases", dict),
            (2, "LeaseTimeToLive", lambda: self.lease() | self.flags(keys=0.7)), (8, "Watch", self.watch),
            (0.3, "HalfClose", None), (0.8, "Close", None), (1.5, "raw", None), (0.05, "large", None),
        ]
        self.kinds = [kind[1:] for kind in kinds]
        # Each script has its own mix: one has a long history, another hardly any keys.
        self.weights = [kind[0] * self.one_of(0.3, 1, 1, 2) for kind in kinds]

    def script(self, length):
        steps = []
        while len(steps) < length:
            steps += filter(self.can_be_sent, self.steps())
        return steps[:length]

    def can_be_sent(self, step):
        """A watch through the gateway is one request to create it."""
        if self.protocol == "grpc":
            return True
        return step["do"] != "HalfClose" and (step["do"] != "Watch" or "create_request" in step["request"])

    def steps(self):
        [(do, request)] = self.random.choices(self.kinds, self.weights)
        if do == "large":
            return self.large()
        if do == "raw":
            bodies = RAW_PROTOBUF if self.protocol == "grpc" else RAW_JSON
            return [{"do": self.one_of("Range", "Put", "DeleteRange"), "raw": self.one_of(*bodies)}]
        step = {"do": do} | ({"request": request()} if request else {})
        if do in ("Watch", "HalfClose", "Close"):
            step["stream"] = self.random.randrange(STREAMS)
        spelling = self.flags(camel_case=0.2, numbers=0.2)
        return [step | spelling if self.protocol == "json" else step]

    def large(self):
        """A request that is too large, or events that need fragments. Nothing large is left to slow down the rest."""
        if self.chance(0.5):
            return [{"do": "Put", "request": {"key": "a", "value": self.one_of(1_600_000, 2_200_000)}}]
        span = {"key": "a/", "range_end": "a0", "prev_kv": True}
        return [
            {"do": "Watch", "request": {"create_request": span | {"fragment": True}}},
            {"do": "Put", "request": {"key": "a/1", "value": 1_100_000}},
            {"do": "Put", "request": {"key": "a/2", "value": 1_100_000}},
            {"do": "DeleteRange", "request": span},
            {"do": "Put", "request": {"key": "a"}},
            {"do": "Compact", "request": {"revision": "now"}},
        ]

    def put(self):
        request = {"key": self.key()} | self.flags(prev_kv=0.4, ignore_value=0.06, ignore_lease=0.06)
        request |= self.maybe(0.1 if "ignore_value" in request else 1, value=self.one_of(*VALUES))
        return request | self.maybe(0.2, lease=self.one_of(*LEASES))

    def range(self):
        request = self.span(0.75) | self.flags(serializable=0.2, keys_only=0.2, count_only=0.1)
        request |= self.maybe(0.3, limit=self.one_of(1, 1, 2, 3, 5, 100, -1, 2**63 - 1))
        request |= self.maybe(0.3, revision=self.revision())
        request |= self.maybe(0.4, sort_order=self.enum(3)) | self.maybe(0.4, sort_target=self.enum(5))
        for bound in ("min_mod", "max_mod", "min_create", "max_create"):
            request |= self.maybe(0.07, **{f"{bound}_revision": self.revision()})
        return request

    def delete(self):
        return self.span(0.25) | self.flags(prev_kv=0.5)

    def txn(self, depth=0):
        return {
            "compare": [self.compare() for _ in range(self.one_of(0, 1, 1, 1, 2))],
            "success": [self.operation(depth) for _ in range(self.one_of(0, 1, 1, 2, 3, 4))],
            "failure": [self.operation(depth) for _ in range(self.one_of(0, 1, 1, 2))],
        }

    def long_txn(self):
        """Around the limit of 128, which nested transactions share with the outer one."""
        part = self.one_of("compare", "success", "failure")
        one = {"key": "a"} if part == "compare" else {"request_range": {"key": "a", "count_only": True}}
        txn = {part: [one] * self.one_of(127, 128, 129)}
        return self.one_of(txn, {"success": [{"request_txn": txn}]})

    def operation(self, depth):
        if self.chance(0.003):
            return {}
        if depth < 3 and self.chance(0.15):
            return {"request_txn": self.txn(depth + 1)}
        name, draw = self.one_of(*[("put", self.put), ("range", self.range)] * 2, ("delete_range", self.delete))
        return {f"request_{name}": draw()}

    def compare(self):
        operands = [
            {"version": self.one_of(0, 1, 2, 3, -1)},
            {"create_revision": self.one_of(0, "created", "created", self.revision())},
            {"mod_revision": self.one_of(0, "modified", "modified", self.revision())},
            {"value": self.one_of(*VALUES)},
            {"lease": self.one_of(0, 0, *LEASES)},
        ]
        target = self.enum(5)
        operand = operands[target % 5] if self.chance(0.9) else self.one_of({}, *operands)
        return self.span(0.2) | {"result": self.enum(4), "target": target} | operand

    def compact(self):
        return {"revision": self.revision()} | self.flags(physical=0.2)

    def grant(self):
        ttl = self.one_of(3600, 7200) if self.chance(0.8) else self.one_of(-1, 0, 1, 2, 9 * 10**9, 9 * 10**9 + 1)
        return {"TTL": ttl} | self.lease()

    def lease(self):
        return {"ID": self.one_of(0, *LEASES)}

    def watch(self):
        cancel = {"cancel_request": {"watch_id": self.one_of(0, 0, 1, 1, 2, 3, 4, 5, -7, -1)}}
        return self.one_of(*[{"create_request": self.create()}] * 8, *[cancel] * 6, *[{"progress_request": {}}] * 3, {})

    def create(self):
        request = self.span(0.6) | self.flags(prev_kv=0.5, fragment=0.1, progress_notify=0.1)
        request |= self.maybe(0.4, start_revision=self.revision()) | self.maybe(0.2, watch_id=self.one_of(1, 2, 5, -7))
        return request | self.maybe(0.3, filters=self.one_of([0], [1], [0], [1], [0, 1], [1, 1], [9]))

    def key(self):
        return self.one_of(*KEYS) if self.chance(0.99) else self.one_of("", "", 4096, 4097)

    def span(self, chance_of_range):
        if not self.chance(chance_of_range):
            return {"key": self.key()}
        ordered = sorted(self.random.sample(KEYS, 2))
        key, end = self.one_of(("\0", "\0"), ("a", "b"), ordered, ordered, (self.key(), "\0"), (self.key(), self.key()))
        return {"key": key, "range_end": end}

    def revision(self):
        if self.chance(0.55):
            return f"now-{self.one_of(0, 1, 2, 3, 5, 10, 30)}"
        return self.one_of("now+1", "now+3", "compacted-1", "compacted", "compacted", "compacted+1", 0, 1, -1, -2, 2**63 - 1)

    def enum(self, count):
        return self.random.randrange(count) if self.chance(0.99) else self.one_of(count, -1)

    def flags(self, **chances):
        return {name: True for name, chance in chances.items() if self.chance(chance)}

    def maybe(self, chance, **fields):
        return fields if self.chance(chance) else {}

    def chance(self, chance):
        return self.random.random() < chance

    def one_of(self, *choices):
        return self.random.choice(choices)
