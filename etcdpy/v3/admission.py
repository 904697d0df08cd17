"""Proposes the command of a client, so that replicated state decides whether the client may use v3 at all.

While v2 has authentication and v3 has none, only the administrators of v2 may. The member that gets the request may be
behind, and not know yet that v2 has authentication.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import cache
from typing import Any, Final

from cluster.members.cluster_version import Version
from etcdpy.cluster_service import Node
from etcdpy.v3.commands import Admitted, Command, Op, from_row
from etcdpy.v3.errors import ONLY_V2_ROOT, RequestError

ADMITTED_SINCE: Final = Version(0, 3)

_ADMITTED: Final = int(Op.ADMITTED)


def propose_admitted(
    node: Node,
    command: Command,
    v2_login: tuple[str, str] | None,
    is_restricted: Callable[[], bool],
    done: Callable[[Any], None],
) -> None:
    """Like `Node.propose`. `v2_login` names an administrator of v2 whose password was verified. `is_restricted` says
    whether this member requires one.

    Members of version 0.2 don't know `Admitted`. While the cluster has some, this member first catches up, and decides.
    """
    if _knows_admitted(node.cluster_version):
        node.propose(from_row(Admitted, (v2_login, command, _ADMITTED)), done)
    elif v2_login is not None:
        node.propose(command, done)
    else:
        _propose_after_read_index(node, command, is_restricted, done)


def _propose_after_read_index(
    node: Node, command: Command, is_restricted: Callable[[], bool], done: Callable[[Any], None]
) -> None:
    def decide(failure: Exception | None) -> None:
        if failure is not None:
            done(failure)
        elif _knows_admitted(node.cluster_version):
            node.propose(from_row(Admitted, (None, command, _ADMITTED)), done)
        elif is_restricted():
            done(RequestError(ONLY_V2_ROOT))
        else:
            node.propose(command, done)

    node.read_index(decide)


@cache
def _knows_admitted(cluster_version: str) -> bool:
    return Version.parse(cluster_version) >= ADMITTED_SINCE
