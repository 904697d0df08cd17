"""A large response needs little memory."""

from etcdpy.server.http.wire import Framing
from etcdpy.server.v3.gateway.responses import SLICE_BYTES, sliced
from tests.support.simulated_time import in_simulated_time
from tests.support.steps import new_work


def test_a_slice_is_encoded_only_when_the_connection_asks_for_it():
    async def scenario():
        parts = [digit * SLICE_BYTES for digit in "123"]
        unencoded = iter(parts)
        chunks = sliced(unencoded, new_work()).chunks(Framing(version=0))
        first = next(chunks)
        assert unencoded.__length_hint__() == 2
        assert b"".join([first, *chunks]).decode() == "".join(parts)

    in_simulated_time(scenario())
