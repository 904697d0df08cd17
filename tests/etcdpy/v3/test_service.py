"""Requests on their way to the log, and their errors."""

from __future__ import annotations

import asyncio
import time

import pytest

from tests.support.http_fakes import running_api
from tests.support.v3 import result


def test_the_first_request_waits_for_the_version_also_if_the_other_members_started_much_later(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def main() -> None:
        async with running_api() as api:
            api.node.cluster_version = "0.1.0"
            now = time.monotonic
            monkeypatch.setattr(time, "monotonic", lambda: now() + 60)
            asyncio.get_running_loop().call_later(0.2, setattr, api.node, "cluster_version", "0.2.0")
            assert await result(api, "kv/put", {"key": "a"}) == {}

    asyncio.run(main())
