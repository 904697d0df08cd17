"""A snapshot for a client is current, and a slow client does not block the next one forever."""

from __future__ import annotations

import asyncio
from unittest.mock import Mock

import pytest

from cluster.errors import RequestTimeout
from etcdpy.http.wire import Framing
from etcdpy.snapshot_download import READ_BYTES, SLOWEST_BYTES_PER_SECOND, _pass_on
from tests.support.http_fakes import Api, run
from tests.support.simulated_time import in_simulated_time


def test_a_member_without_a_majority_gives_no_snapshot() -> None:
    """It may lack writes that were acknowledged."""

    async def scenario(api: Api) -> None:
        api.node.failure = RequestTimeout()
        assert (await api.ask("POST", "/snapshot")).status == 503

    run(scenario)


def test_a_client_that_keeps_reading_too_slowly_is_disconnected(monkeypatch: pytest.MonkeyPatch) -> None:
    allowed_seconds = READ_BYTES / SLOWEST_BYTES_PER_SECOND
    monkeypatch.setattr("etcdpy.snapshot_download.STALL_SECONDS", 3.5 * allowed_seconds)

    async def download(seconds_per_piece: float) -> None:
        pieces = asyncio.StreamReader()
        pieces.feed_data(bytes(5 * READ_BYTES))
        pieces.feed_eof()
        client = Mock(drained=lambda: asyncio.sleep(seconds_per_piece))
        assert await _pass_on(pieces, client, Framing()) == 5 * READ_BYTES

    in_simulated_time(download(allowed_seconds))
    with pytest.raises(ConnectionAbortedError):
        in_simulated_time(download(2 * allowed_seconds))
