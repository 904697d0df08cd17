"""The reads from the source."""

from __future__ import annotations

import pytest

from etcdpy.client import EtcdError
from etcdpy.mirror.source import SINGLE_LOOKS, Sizes, cluster_id
from etcdpy.mirror.tree import Entry
from tests.etcdpy.client.script import Reply, Script, answer
from tests.etcdpy.mirror.sides import session


@pytest.mark.parametrize("reply", [answer({}, 404), answer({}, cluster="")])
def test_a_source_without_the_v2_api_is_named_with_the_flag_that_helps(reply: Reply) -> None:
    with pytest.raises(EtcdError, match=r"^http://a:2379 does not answer .* --enable-v2"):
        Script(lambda _: reply, {"http://a:2379": reply}).play(cluster_id(session()))


def test_only_many_keys_are_read_together_and_only_with_few_others() -> None:
    services = [f"/services/{number}/1" for number in range(SINGLE_LOOKS + 1)]
    scattered = [f"/data/{number}" for number in range(SINGLE_LOOKS + 1)]
    sizes = Sizes()
    sizes.count(dict.fromkeys([*services, *(f"/data/{number}" for number in range(1000))], Entry("")))
    assert sizes.cover([*services, *scattered], "/") == {"/services", *scattered}
    assert sizes.cover(services[1:], "/") == {*services[1:]}


def test_a_directory_above_a_hidden_root_is_not_read_in_its_place() -> None:
    keys = [f"/a/_hidden/{number}" for number in range(SINGLE_LOOKS + 1)]
    assert Sizes().cover(keys, "/a/_hidden") == {"/a/_hidden"}
