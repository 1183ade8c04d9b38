"""Encodes and decodes protobuf messages by their field numbers."""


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
