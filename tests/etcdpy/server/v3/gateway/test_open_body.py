"""An open body has the same requests as a complete one, however it is divided."""

import asyncio
import json
from itertools import chain, pairwise, repeat
from random import Random
from unittest.mock import AsyncMock

import pytest

from etcdpy.base.protocol.methods import LEASE_KEEP_ALIVE
from etcdpy.server.v3.errors import RequestError
from etcdpy.server.v3.gateway.open_body import OpenBody
from etcdpy.server.v3.gateway.requests import Limits
from tests.support.steps import new_work


async def ids_in(pieces):
    found, work = [], new_work()
    body = OpenBody(LEASE_KEEP_ALIVE, AsyncMock(side_effect=chain(pieces, repeat(b""))), Limits(1000, 128), work)
    try:
        while requests := await body.next_requests():
            found += [request["ID"] for request in requests]
    finally:
        work.end()
        assert work.share.memory.lasting.total == 0
    return found


@pytest.mark.parametrize("seed", range(10))
def test_braces_and_escapes_in_strings_end_no_request(seed):
    dice = Random(seed)
    values = [{"other": [{"".join(dice.choices('{}"\\é', k=5)): {}}], "ID": id} for id in range(1, 9)]
    data = "".join(json.dumps(value) + dice.choice(("", "\n")) for value in values).encode()
    cuts = [0, *sorted(dice.sample(range(1, len(data)), 20 * seed)), len(data)]
    assert asyncio.run(ids_in(data[begin:end] for begin, end in pairwise(cuts))) == list(range(1, 9))


@pytest.mark.parametrize(
    ("pieces", "error"), [([b'{"ID":'], "EOF"), ([b"}"], "invalid character"), (repeat(b" " * 60_000), "too large")]
)
def test_an_invalid_request_is_refused(pieces, error):
    with pytest.raises(RequestError, match=error):
        asyncio.run(ids_in(pieces))
