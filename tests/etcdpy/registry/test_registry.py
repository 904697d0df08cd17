"""Instances as programs use them."""

from __future__ import annotations

import pytest

from etcdpy.registry.instance import Instance, with_port


def test_instances_with_tags_and_attributes_can_be_in_a_set() -> None:
    tagged = [Instance("web", "a", "10.0.0.1", 80, tags=[tag], attributes={"zone": "1"}) for tag in "xxy"]
    assert len(set(tagged)) == 2


@pytest.mark.parametrize(("host", "text"), [("10.0.0.1", "10.0.0.1:80"), ("web", "web:80"), ("::1", "[::1]:80")])
def test_only_an_ipv6_address_gets_brackets_before_its_port(host: str, text: str) -> None:
    assert with_port(host, 80) == text
