"""Responds to `/metrics`.

The text takes tens of milliseconds, and many clients may ask at once. So it is made in steps, and only one at a time.
The requests that arrive meanwhile share the next one, which shows the member at a moment after all of them.
"""

from __future__ import annotations

import asyncio
import re
from functools import partial
from typing import Final

from prometheus_client import GCCollector, ProcessCollector
from prometheus_client.exposition import generate_latest
from prometheus_client.registry import Collector, CollectorRegistry

from etcdpy.base.metrics_format import METRICS_CONTENT_TYPE
from etcdpy.server.http.request import Request
from etcdpy.server.http.responses import Response
from etcdpy.server.process.work import Work

_WITHOUT_TOTAL: Final = re.compile(rb"(etcd_(?:server_health|network_snapshot_[a-z]+)_(?:success|failures))_total")
"""In etcd, the names of these counters don't end with `_total`. The library always adds it."""
_PADDED_EXPONENT: Final = re.compile(rb"e\+0(\d\d\n)")


class Scrapes:
    """Shows these collectors, and the metrics of the Python process."""

    def __init__(self, *collectors: Collector) -> None:
        own = CollectorRegistry()  # otherwise, the library's collectors register themselves for the whole process
        self._collectors = (*collectors, ProcessCollector(registry=own), GCCollector(registry=own))
        self._one_at_a_time = asyncio.Lock()
        self._begun = self._finished = 0  # the numbers of texts
        self._text = b""

    async def handle(self, request: Request) -> Response:
        begun_before = self._begun
        async with self._one_at_a_time:
            if self._finished <= begun_before:
                self._begun += 1
                self._text = await self._make_text(request.work)
                self._finished = self._begun
            return Response(200, f"Content-Type: {METRICS_CONTENT_TYPE}\r\n", self._text)

    async def _make_text(self, work: Work) -> bytes:
        """Each collector is a small job. One large job would wait for all large reads, again before each step."""
        return b"".join([await work.in_turn(partial(_text_of, collector)) for collector in self._collectors])


def _text_of(collector: Collector) -> bytes:
    return _as_etcd_prints(generate_latest(collector))


def _as_etcd_prints(text: bytes) -> bytes:
    """Go writes `1` and `1e+10`, and the library `1.0` and `1e+010`."""
    return _PADDED_EXPONENT.sub(rb"e+\1", _WITHOUT_TOTAL.sub(rb"\1", text).replace(b".0\n", b"\n"))
