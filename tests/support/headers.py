"""The headers of etcd's answers."""

from __future__ import annotations

from tests.support.http_fakes import Answer

CORS = [
    ("Access-Control-Allow-Headers", "accept, content-type, authorization"),
    ("Access-Control-Allow-Methods", "POST, GET, OPTIONS, PUT, DELETE"),
    ("Access-Control-Allow-Origin", "*"),
]
CLUSTER = ("X-Etcd-Cluster-Id", "48276a8f75b6a87")
JSON = ("Content-Type", "application/json")
TEXT = ("Content-Type", "text/plain; charset=utf-8")
NOSNIFF = ("X-Content-Type-Options", "nosniff")


def own_headers(answer: Answer) -> list[tuple[str, str]]:
    """The headers without those for CORS and for the connection."""
    names = ("Date", "Content-Length", "Connection", *(name for name, _ in CORS))
    return [header for header in answer.headers if header[0] not in names]
