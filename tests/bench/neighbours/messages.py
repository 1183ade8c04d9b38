"""Protobuf messages of etcd's API, encoded by their field numbers."""

from harness.protobuf import decode, field, message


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
