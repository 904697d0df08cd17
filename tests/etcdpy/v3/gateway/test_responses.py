"""A large response needs little memory."""

import asyncio
from unittest.mock import Mock

from etcdpy.http.wire import Framing
from etcdpy.v3.gateway.responses import SLICE_BYTES, sliced
from tests.support.simulated_time import in_simulated_time
from tests.support.steps import new_work


def test_a_slice_is_encoded_only_when_the_client_has_taken_the_one_before():
    async def scenario():
        parts = [digit * SLICE_BYTES for digit in "123"]
        unencoded, written, reads = iter(parts), bytearray(), asyncio.Event()
        client = Mock(write=written.extend, drained=reads.wait)
        sending = asyncio.create_task(sliced(unencoded, new_work()).send(client, Framing(version=0)))
        await asyncio.sleep(60)
        assert unencoded.__length_hint__() == 2
        reads.set()
        assert (await sending, written.decode()) == (True, "".join(parts))

    in_simulated_time(scenario())
