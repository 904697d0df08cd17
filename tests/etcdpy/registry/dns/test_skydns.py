"""The fields that SkyDNS documents, and the additional records that HAProxy needs."""

import struct

import dns.flags
import pytest

from etcdpy.registry.dns.wire import SRV, encode_name
from tests.etcdpy.registry.dns.judge import DOMAIN, answers, ask, change, zone_with


def hosts(**groups):
    """`a_b="g"` is a record at `shop/a/b` in the group `g`. Addresses count from 1."""
    return {
        f"shop/{path.replace('_', '/')}": {"host": f"10.0.0.{number}", "group": group}
        for number, (path, group) in enumerate(groups.items(), 1)
    }


@pytest.mark.parametrize(
    ("records", "numbers"),
    [
        (hosts(a="x", b="x", sub_c="y", sub_d="y"), {1, 2}),
        (hosts(sub_c="y", sub_d="x", sub_e="", a="x"), {2, 3, 4}),
        (hosts(a="x", b="y", sub_c="z"), {1, 2, 3}),
        (hosts(a="", sub_c="y", sub_d="z"), {1, 2, 3}),
    ],
)
def test_the_records_with_the_shortest_keys_choose_the_group(records, numbers):
    zone = zone_with(records)
    assert answers(zone, f"shop.{DOMAIN}") == {f"10.0.0.{number}" for number in numbers}
    assert len(answers(zone, f"shop.{DOMAIN}", "SRV")) == len(numbers)
    assert answers(zone, f"c.sub.shop.{DOMAIN}")


def test_weights_are_percentages_within_a_priority():
    fields = [{"weight": 120}, {}, {"weight": 130}, {"priority": 20, "weight": 1}, {"priority": 20, "weight": 999}]
    zone = zone_with({f"web/{port}": {"host": "a.org", "port": port, **one} for port, one in enumerate(fields)})
    weights = {one.port: one.weight for one in ask(zone, f"web.{DOMAIN}", "SRV").answer[0]}
    assert weights == {0: 34, 1: 28, 2: 37, 3: 1, 4: 99}


def test_mail_makes_an_mx_record():
    zone = zone_with(
        {"mx/1": {"host": "10.0.0.1", "mail": True, "priority": 5}, "mx/2": {"host": "a.org", "mail": True}}
        | {"mx/3": {"host": "b.org"}}
    )
    assert answers(zone, f"mx.{DOMAIN}", "MX") == {f"5 10-0-0-1.addr.{DOMAIN}.", "10 a.org."}
    assert [one[0].address for one in ask(zone, f"mx.{DOMAIN}", "MX").additional] == ["10.0.0.1"]


def test_targetstrip_shortens_the_name_of_the_key():
    zone = zone_with({"east/staging/rails/4": {"Host": "10.0.1.125", "Port": 80, "TargetStrip": 2}})
    for expected in ({"10.0.1.125"}, {"10.0.1.125", "10.0.1.126"}):
        response = ask(zone, f"4.rails.staging.east.{DOMAIN}", "SRV")
        assert response.answer[0][0].to_text() == f"10 100 80 staging.east.{DOMAIN}."
        assert {one.address for one in response.additional[0]} == expected
        change(zone, {"east/staging/db/1": {"host": "10.0.1.126"}})
    change(zone, {"far/1": {"host": "10.0.0.1", "targetstrip": 99}})
    assert answers(zone, f"far.{DOMAIN}", "SRV") == {f"10 100 0 1.far.{DOMAIN}."}


@pytest.mark.parametrize(("count", "room"), [(4, 450), (9, 450), (40, 1100), (40, 65_000)])
def test_each_instance_on_one_host_has_its_own_additional_address(count, room):
    zone = zone_with({f"web/{port}": f"10.0.0.1:{port + 1}" for port in range(count)})
    head, body, is_cut = zone.answer(encode_name(f"_web._tcp.{DOMAIN}"), SRV).part(room)
    _, records, _, additional = struct.unpack(">4H", head)
    assert (additional, is_cut, len(body) <= room) == (records, records < count, True)
    assert records >= 4
    assert bool(ask(zone, f"_web._tcp.{DOMAIN}", "SRV").flags & dns.flags.TC) == (count > 4)


def test_unpublished_attributes_have_no_txt_record():
    fields = {"address": "10.0.0.1", "port": 80, "attributes": {"a": "1", "b": "2"}, "unpublished": ["b"]}
    assert answers(zone_with({"web/1": fields}), f"any.{DOMAIN}", "TXT") == {'"a=1"'}
