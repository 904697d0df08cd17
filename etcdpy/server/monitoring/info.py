"""Pages about this member and its process: `/version`, `/debug/vars`, `/config/local/log`, and the peers' `/members`
(etcd 3.4: api/etcdhttp/base.go, peer.go)."""

from __future__ import annotations

import logging
import re
import resource
import sys
from collections.abc import Callable

from cluster.members import json_form
from etcdpy.base.golang import json_values
from etcdpy.base.golang.json_string import quote
from etcdpy.base.golang.json_values import JsonError, Object, as_text
from etcdpy.base.protocol.history import HISTORY_HEADER, HISTORY_QUERY
from etcdpy.server.cluster_service import ClusterService
from etcdpy.server.etcd_version import ETCD_VERSION
from etcdpy.server.http.request import BodyTooLarge, Request
from etcdpy.server.http.responses import Response, json_response, message_response

MAX_LOG_REQUEST_BYTES = 64 << 10

_LOGIN_FLAG = re.compile(r"(\0--?discovery-(?:password|user)[=\0])[^\0]*")

_LEVELS = {
    name: level
    for level, names in (
        (logging.CRITICAL, ("CRITICAL", "C")),
        (logging.ERROR, ("ERROR", "0", "E")),
        (logging.WARNING, ("WARNING", "1", "W")),
        (logging.INFO, ("NOTICE", "2", "N", "INFO", "3", "I")),
        (logging.DEBUG, ("DEBUG", "4", "D", "TRACE", "5", "T")),
    )
    for name in names
}
"""etcd has more levels than Python, so several names mean the same level."""


class Info:
    def __init__(self, cluster: ClusterService, history: Callable[[], int] = lambda: 0) -> None:
        self._history = history
        self._cluster = cluster

    async def version(self, request: Request) -> Response:
        known = self._cluster.node.status.applied_index > 0
        cluster, storage = (self._cluster.etcd_version,) * 2 if known else ("not_decided", "unknown")
        headers = f"{HISTORY_HEADER}: {self._history():x}\r\n" if request.query == HISTORY_QUERY else ""
        return json_response({"etcdserver": ETCD_VERSION, "etcdcluster": cluster, "storage": storage}, headers=headers)

    async def members(self, request: Request) -> Response:
        """Used by joining members, and to check unknown peers (`cluster.start.joining`)."""
        listed = [json_form.for_peers(member) for member in self._cluster.members]
        return json_response(listed, headers=f"X-Etcd-Cluster-Id: {self._cluster.id}\r\n", newline=True)

    async def debug_vars(self, request: Request) -> Response:
        """The variables of Go's expvar that exist here."""
        status = self._cluster.node.status
        soft_limit, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
        shown: dict[str, json_values.Json] = {
            "cmdline": _LOGIN_FLAG.sub(r"\1***", "\0".join(sys.argv)).split("\0"),
            "file_descriptor_limit": soft_limit,
            "raft.status": {
                "id": f"{status.member_id:x}",
                "term": status.term,
                "commit": status.raft_index,
                "lead": f"{status.lead:x}",
                "applied": status.applied_index,
            },
        }
        lines = ",\n".join(f"{quote(name)}: {json_values.dumps(value)}" for name, value in shown.items())
        headers = "Content-Type: application/json; charset=utf-8\r\n"
        return Response(200, headers, f"{{\n{lines}\n}}\n".encode())


async def set_log_level(request: Request) -> Response:
    """Sets the log level of this process."""
    try:
        text = _level_in(await request.read(MAX_LOG_REQUEST_BYTES))
    except (JsonError, BodyTooLarge):
        return message_response(400, "Invalid json body")
    level = _LEVELS.get(text.upper())
    if level is None:
        return message_response(400, f"Invalid log level {text}")
    logging.getLogger().setLevel(level)
    return Response(204, "")


def _level_in(body: bytes) -> str:
    """The `Level` in a request, or "". Raises `JsonError`."""
    value = json_values.loads(body, only=False)
    if value is None:
        return ""
    if not isinstance(value, Object):
        raise JsonError("not an object")
    level = ""
    for given in value.field("Level"):
        level = as_text(given) or level
    return level
