"""Random values for the messages of the v3 API."""

from etcdpy.base.protocol.kinds import Enum, Message

NUMBERS = (1, 2, 127, 128, 16_383, 16_384, 2**21, 2**31, 2**56, 2**62, 2**63 - 1)


def random_fields(message, dice, depth=0):
    """Only fields in a oneof, and elements of repeated ones, may have their default value."""
    chosen = {field.oneof or field.name: field for field in message.fields if dice.random() < 0.5}
    fields = {}
    for field in chosen.values():
        if isinstance(field.kind, Message) and depth > 5:
            continue
        values = [_random_value(field.kind, dice, depth) for _ in range(dice.randint(1, 3) if field.is_repeated else 1)]
        if field.is_repeated:
            fields[field.name] = values
        elif values[0] or field.oneof or values[0] == {}:
            fields[field.name] = values[0]
    return fields


def _random_value(kind, dice, depth):
    if isinstance(kind, Message):
        return random_fields(kind, dice, depth + 1)
    if isinstance(kind, Enum):
        return dice.choice([*range(len(kind.names) + 1)] * 5 + [-1, 1000])
    choices = {
        "bytes": (b"", b"\0", b"key", b"\xff" * 200),
        "string": ("", "a", "üñ" * 70, "not UTF-8: \udcff"),
        "bool": (False, True),
        "int64": (0, -1, -(2**63), *NUMBERS),
        "uint64": (0, 2**64 - 1, *NUMBERS),
        "uint32": (0, 1, 2**32 - 1),
    }
    return dice.choice(choices[kind])
