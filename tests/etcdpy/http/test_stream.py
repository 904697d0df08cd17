"""A long poll as a stream."""

from __future__ import annotations

import asyncio
from unittest.mock import Mock

import pytest

from etcdpy.http.stream import LongPoll
from etcdpy.http.wire import Framing


@pytest.mark.plain
def test_an_event_directly_after_the_client_has_left_does_no_harm() -> None:
    """The node delivers the event, and an exception would stop it."""

    async def scenario() -> None:
        poll, client = Mock(LongPoll), Mock()
        sending = asyncio.create_task(LongPoll.send(poll, client, Framing()))
        await asyncio.sleep(0)
        _, finish = poll.wait.call_args.args
        sending.cancel()
        finish(b"event", True)
        with pytest.raises(asyncio.CancelledError):
            await sending
        client.write.assert_not_called()

    asyncio.run(scenario())
