"""Protobuf messages of etcd's API, encoded by their field numbers."""


def varint(number):
    out = bytearray()
    while number > 127:
        out.append(number & 127 | 128)
        number >>= 7
    return bytes(out) + bytes([number])


def field(number, value):
    if isinstance(value, int):
        return varint(number << 3) + varint(value)
    value = value.encode() if isinstance(value, str) else value
    return varint(number << 3 | 2) + varint(len(value)) + value


def message(*values):
    """The fields 1, 2, ... Empty values are left out, and a list is a repeated field."""
    return b"".join(
        field(number, item)
        for number, value in enumerate(values, 1)
        if value
        for item in (value if isinstance(value, list) else [value])
    )


def decode(data):
    """The fields by number. Only for messages of varints and length-delimited fields."""
    rest, fields = iter(data), {}

    def number(byte):
        return byte if byte < 128 else byte & 127 | number(next(rest)) << 7

    for byte in rest:
        tag, value = number(byte), number(next(rest))
        fields[tag >> 3] = bytes(next(rest) for _ in range(value)) if tag & 7 == 2 else value
    return fields


def revision_of(response):
    return decode(decode(response)[1])[3]


def framed(body):
    """With gRPC's prefix."""
    return b"\0" + len(body).to_bytes(4, "big") + body


def prefix(text):
    return text, text[:-1] + chr(ord(text[-1]) + 1)


def get(key, end="", limit=0, revision=0, by_value=False, count_only=False):
    descending, value = (2, 4) if by_value else (0, 0)
    return message(key, end, limit, revision, descending, value, False, False, count_only)


def put(key, value="1", lease=0, prev_kv=False):
    return message(key, value, lease, prev_kv)


def txn(operations, conditions=()):
    return message(list(conditions), list(operations))


def values_differ(key, end):
    """A condition that reads all values of a range."""
    not_equal, value = 3, 3
    return message(not_equal, value, key) + field(7, "x") + field(64, end)


def get_op(*args, **options):
    return field(1, get(*args, **options))


def put_op(*args, **options):
    return field(2, put(*args, **options))


def delete_op(key, end=""):
    return field(3, message(key, end))


def nested_txn(widths, operation, first=0):
    """A tree of transactions with these numbers of branches. Its leaves are operation(0), operation(1), ..."""
    numbers = range(first * widths[0], (first + 1) * widths[0])
    return txn(field(4, nested_txn(widths[1:], operation, n)) if widths[1:] else operation(n) for n in numbers)


def watch(key, end="", revision=0, prev_kv=False):
    """A framed request that creates a watcher."""
    return framed(field(1, message(key, end, revision, False, None, prev_kv)))
