"""The warning for somebody who copies only the v2 keys of a store that also has v3 keys."""

from __future__ import annotations

import asyncio
import re
from contextlib import suppress
from typing import Final

from etcdpy.client import AsyncClient, Client
from etcdpy.client.derived import AnyClient, v3_client_like
from etcdpy.client.errors import EtcdError
from etcdpy.client.flow import Flow
from etcdpy.client.http import Request
from etcdpy.client.session import Session

COUNT_SECONDS: Final = 3.0
KEYS_METRIC: Final = re.compile(r"^etcd_debugging_mvcc_keys_total (\S+)$", re.MULTILINE)


def v3_keys_left(source: Client) -> str:
    """Empty if the store has none."""
    return source.run(_warning(source.session, _count(source)))


async def async_v3_keys_left(source: AsyncClient) -> str:
    return await source.run(_warning(source.session, await asyncio.to_thread(_count, source)))


def _warning(session: Session, count: int | None) -> Flow[str]:
    """Without a count, it takes that of the metrics, which may include deleted keys."""
    if count is None:
        with suppress(EtcdError):
            metrics = yield from session.ask(Request("GET", "/metrics"))
            if found := KEYS_METRIC.search(metrics.text()):
                count = int(float(found[1]))
    if count == 0:
        return ""
    keys = "any v3 keys, which this user can't count," if count is None else f"{count:,} v3 key{'s' * (count != 1)}"
    return (
        f"only v2 keys are copied, and {keys} will stay behind. "
        "`etcdctl snapshot save` (API 3), then `etcdpyctl snapshot restore`, takes them"
    )


def _count(source: AnyClient) -> int | None:
    """None if the endpoints have no gRPC, or v3 refuses the user."""
    with suppress(EtcdError), v3_client_like(source) as v3:
        v3.session.timeout = COUNT_SECONDS
        return v3.count("")
    return None
