"""The first version of etcdpy with each command.

A new command gets a row here, with the version in which it is released. It is not proposed before all members have that
version (`cluster/members/cluster_version.py`). A released row never changes, and neither does the form of a released
command: a new form is a new command.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Final

from cluster.members.cluster_version import Version
from etcdpy.member.command_shapes import is_well_formed
from etcdpy.v2.commands import Op
from etcdpy.v3.commands import Op as Op3

SINCE: Final[Mapping[int, Version]] = {
    Op.SYNC: Version(0, 1),
    Op.SET: Version(0, 1),
    Op.CREATE: Version(0, 1),
    Op.UPDATE: Version(0, 1),
    Op.COMPARE_AND_SWAP: Version(0, 1),
    Op.DELETE: Version(0, 1),
    Op.COMPARE_AND_DELETE: Version(0, 1),
    Op.ON_BEHALF: Version(0, 1),
    Op.AUTH_ENABLE: Version(0, 1),
    Op.AUTH_DISABLE: Version(0, 1),
    Op.USER_PUT: Version(0, 1),
    Op.USER_DELETE: Version(0, 1),
    Op.ROLE_PUT: Version(0, 1),
    Op.ROLE_DELETE: Version(0, 1),
    Op3.RANGE: Version(0, 2),
    Op3.PUT: Version(0, 2),
    Op3.DELETE_RANGE: Version(0, 2),
    Op3.TXN: Version(0, 2),
    Op3.COMPACT: Version(0, 2),
    Op3.LEASE_GRANT: Version(0, 2),
    Op3.LEASE_REVOKE: Version(0, 2),
    Op3.LEASE_RENEW: Version(0, 2),
    Op3.LEASE_EXPIRE: Version(0, 2),
    Op3.ON_BEHALF: Version(0, 2),
    Op3.ALARM: Version(0, 2),
    Op3.AUTH_ENABLE: Version(0, 2),
    Op3.AUTH_DISABLE: Version(0, 2),
    Op3.USER_ADD: Version(0, 2),
    Op3.USER_DELETE: Version(0, 2),
    Op3.USER_CHANGE_PASSWORD: Version(0, 2),
    Op3.USER_GRANT_ROLE: Version(0, 2),
    Op3.USER_REVOKE_ROLE: Version(0, 2),
    Op3.ROLE_ADD: Version(0, 2),
    Op3.ROLE_DELETE: Version(0, 2),
    Op3.ROLE_GRANT_PERMISSION: Version(0, 2),
    Op3.ROLE_REVOKE_PERMISSION: Version(0, 2),
    Op.WITH_PASSWORD: Version(0, 3),
    Op3.ADMITTED: Version(0, 3),
    Op3.NEW_SECRET: Version(0, 3),
}

_TXN: Final = int(Op3.TXN)
_WRAPPERS: Final = frozenset((Op.ON_BEHALF, Op.WITH_PASSWORD, Op3.ON_BEHALF, Op3.ADMITTED))
"""These commands contain another one, as their last field."""


def since(command: Sequence[Any]) -> Version:
    """Returns the first version with this command, and with all commands in it. Raises ValueError if no version can
    apply it."""
    if not is_well_formed(command):
        raise ValueError("a command has an unknown kind, or wrong fields")
    return _since(command)


def _since(command: Sequence[Any]) -> Version:
    op = command[-1]
    if op == _TXN:
        return max([SINCE[op], *map(_since, command[1]), *map(_since, command[2])])
    return max(SINCE[op], _since(command[-2])) if op in _WRAPPERS else SINCE[op]
