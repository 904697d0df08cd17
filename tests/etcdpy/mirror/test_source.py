"""The reads from the source."""

from __future__ import annotations

import pytest

from etcdpy.client import Client, EtcdError
from etcdpy.mirror.source import SINGLE_LOOKS, cluster_id, look
from tests.etcdpy.client.script import Reply, Script, answer
from tests.etcdpy.mirror.sides import Sides, session


@pytest.mark.parametrize("reply", [answer({}, 404), answer({}, cluster="")])
def test_a_source_without_the_v2_api_is_named_with_the_flag_that_helps(reply: Reply) -> None:
    with pytest.raises(EtcdError, match=r"^http://a:2379 does not answer .* --enable-v2"):
        Script(lambda _: reply, {"http://a:2379": reply}).play(cluster_id(session()))


@pytest.mark.parametrize(("count", "more"), [(SINGLE_LOOKS, set()), (SINGLE_LOOKS + 1, {"/dir", "/dir/other"})])
def test_only_many_keys_are_read_together_with_their_directory(
    sides: Sides, here: Client, count: int, more: set[str]
) -> None:
    for key in ("/dir/key0", "/dir/key1", "/dir/other", "/outside"):
        here.set(key, "1")
    found = sides.run(look(sides.source, [f"/dir/key{number}" for number in range(count)]))
    assert found.keys() == {"/dir/key0", "/dir/key1", *more}
