"""The first version of etcdpy with each command.

A new command gets a row here, with the version in which it is released. It is not proposed before all members have that
version (`cluster/members/cluster_version.py`). A released row never changes, and neither does the form of a released
command: a new form is a new command.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Final

from cluster.members.cluster_version import Version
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
    **dict.fromkeys(Op3, Version(0, 2)),
}


def since(command: Sequence[Any]) -> Version:
    """Returns the first version with this command."""
    op = command[-1]
    return max(SINCE[op], since(command[1])) if op == Op.ON_BEHALF else SINCE[op]
