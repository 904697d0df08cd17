"""The shape of each command: the number and the types of its fields.

The state machines trust the log. A command of another shape would stop every member, and again at each start. So the
leader refuses such a command from a peer. A new command gets a row here.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, Final, TypeAlias

from etcdpy.v2.commands import Op
from etcdpy.v3.checks import MAX_LEASE_TTL
from etcdpy.v3.commands import CompareTarget, SortTarget
from etcdpy.v3.commands import Op as Op3

MAX_DEPTH: Final = 130
"""The API accepts fewer nested transactions. Many more would exceed Python's limit for recursion."""

_Fits: TypeAlias = Callable[[Any], bool]
_Shapes: TypeAlias = Mapping[int, tuple[_Fits, ...]]


def is_well_formed(command: Any) -> bool:
    """Whether the state machine can apply this decoded command. It may still refuse it."""
    return _is_one_of(_COMMANDS, command)


def _is_one_of(shapes: _Shapes, command: Any) -> bool:
    if not _is_array(command) or not command or not _number(command[-1]):
        return False
    shape = shapes.get(command[-1])
    return shape is not None and len(command) == len(shape) + 1 and _fields_fit(shape, command)


def _fields_fit(shape: tuple[_Fits, ...], fields: Any) -> bool:
    for place in range(len(shape)):  # noqa: SIM110 - a loop compiles to faster code than a generator
        if not shape[place](fields[place]):
            return False
    return True


# Fields


def _is_array(value: Any) -> bool:
    return isinstance(value, (list, tuple))


def _number(value: Any) -> bool:
    return isinstance(value, int) and not isinstance(value, bool)


def _flag(value: Any) -> bool:
    return isinstance(value, bool)


def _text(value: Any) -> bool:
    return isinstance(value, str)


def _bytes(value: Any) -> bool:
    return isinstance(value, bytes)


def _path(value: Any) -> bool:
    """A normalised path of v2."""
    return isinstance(value, str) and (value == "/" or (value[:1] == "/" and value[-1] != "/" and "//" not in value))


def _between(lowest: int, highest: int) -> _Fits:
    return lambda value: _number(value) and lowest <= value <= highest


def _optional(fits: _Fits) -> _Fits:
    return lambda value: value is None or fits(value)


def _list_of(fits: _Fits) -> _Fits:
    return lambda value: _is_array(value) and all(map(fits, value))


def _row(*shape: _Fits) -> _Fits:
    return lambda value: _is_array(value) and len(value) == len(shape) and _fields_fit(shape, value)


def _one_of(shapes: _Shapes) -> _Fits:
    return lambda value: _is_one_of(shapes, value)


# v2

_TTL: Final = _optional(_number)
_NAMES: Final = _optional(_list_of(_text))
_PERMISSIONS: Final = _optional(_row(_NAMES, _NAMES))
_ACCESS: Final = _row(_text, _text, _flag, _flag)

_OF_V2_CLIENTS: Final[_Shapes] = {
    Op.SET: (_path, _text, _flag, _TTL, _flag),
    Op.CREATE: (_path, _text, _flag, _flag, _TTL),
    Op.UPDATE: (_path, _text, _TTL, _flag),
    Op.COMPARE_AND_SWAP: (_path, _text, _number, _text, _TTL, _flag),
    Op.DELETE: (_path, _flag, _flag),
    Op.COMPARE_AND_DELETE: (_path, _text, _number),
    Op.AUTH_ENABLE: (_flag,),
    Op.AUTH_DISABLE: (),
    Op.USER_PUT: (_text, _text, _NAMES, _NAMES, _NAMES, _flag),
    Op.USER_DELETE: (_text,),
    Op.ROLE_PUT: (_text, _PERMISSIONS, _PERMISSIONS, _PERMISSIONS),
    Op.ROLE_DELETE: (_text,),
}

# v3

_WRITES: Final[_Shapes] = {
    Op3.PUT: (_bytes, _bytes, _number, _flag, _flag, _flag),
    Op3.DELETE_RANGE: (_bytes, _bytes, _flag),
}
_SORT_TARGET: Final = _between(0, max(SortTarget))
_IN_TRANSACTIONS: Final[_Shapes] = {
    **_WRITES,
    Op3.RANGE: (_bytes, _bytes, _number, _number, _number, _SORT_TARGET, _flag, _flag, *[_number] * 4),
}
_COMPARES_VALUES: Final = _row(_bytes, _bytes, _between(CompareTarget.VALUE, CompareTarget.VALUE), _number, _bytes)
_COMPARES_NUMBERS: Final = _row(_bytes, _bytes, _number, _number, _number)


def _compare(value: Any) -> bool:
    return _COMPARES_VALUES(value) or (_COMPARES_NUMBERS(value) and value[2] != CompareTarget.VALUE)


_COMPARES: Final = _list_of(_compare)
_NESTED: Final[_Shapes] = {Op3.TXN: (_COMPARES, _is_array, _is_array)}


def _branch(operations: Any, depth: int = 0) -> bool:
    if not _is_array(operations) or depth > MAX_DEPTH:
        return False
    for one in operations:
        if _is_one_of(_IN_TRANSACTIONS, one):
            continue
        if not (_is_one_of(_NESTED, one) and _branch(one[1], depth + 1) and _branch(one[2], depth + 1)):
            return False
    return True


_OF_V3_CLIENTS: Final[_Shapes] = {
    **_WRITES,
    Op3.TXN: (_COMPARES, _branch, _branch),
    Op3.COMPACT: (_number,),
    Op3.LEASE_GRANT: (_number, _between(0, MAX_LEASE_TTL)),
    Op3.LEASE_REVOKE: (_number,),
    Op3.LEASE_RENEW: (_list_of(_number),),
    Op3.ALARM: (_flag, _number, _number),
    Op3.AUTH_ENABLE: (_bytes,),
    Op3.AUTH_DISABLE: (),
    Op3.USER_ADD: (_text, _text),
    Op3.USER_DELETE: (_text,),
    Op3.USER_CHANGE_PASSWORD: (_text, _text),
    Op3.USER_GRANT_ROLE: (_text, _text),
    Op3.USER_REVOKE_ROLE: (_text, _text),
    Op3.ROLE_ADD: (_text,),
    Op3.ROLE_DELETE: (_text,),
    Op3.ROLE_GRANT_PERMISSION: (_text, _number, _bytes, _bytes),
    Op3.ROLE_REVOKE_PERMISSION: (_text, _bytes, _bytes),
}
_OF_V3_USERS: Final[_Shapes] = {**_OF_V3_CLIENTS, Op3.ON_BEHALF: (_row(_text, _number), _one_of(_OF_V3_CLIENTS))}

_COMMANDS: Final[_Shapes] = {
    **_OF_V2_CLIENTS,
    Op.SYNC: (),
    Op.ON_BEHALF: (_ACCESS, _one_of(_OF_V2_CLIENTS)),
    Op.WITH_PASSWORD: (_ACCESS, _text, _one_of(_OF_V2_CLIENTS)),
    **_OF_V3_USERS,
    Op3.ADMITTED: (_optional(_row(_text, _text)), _one_of(_OF_V3_USERS)),
    Op3.LEASE_EXPIRE: (_list_of(_number),),
    Op3.NEW_SECRET: (_number, _bytes),
}
