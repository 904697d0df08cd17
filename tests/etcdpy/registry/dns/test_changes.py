"""After any changes, the zone answers like a new one with the same entries."""

from __future__ import annotations

from typing import Any

from hypothesis import example, given
from hypothesis import strategies as st

from etcdpy.registry.dns.wire import PTR, SRV, TCP_BYTES, A, encode_name
from etcdpy.registry.dns.zone import Zone
from tests.etcdpy.registry.dns.judge import change, zone_with

NAMES = ("web", "v1.web", "1.web", "a.b.web", "web.b.a", "*", "web.*", "_tcp", "_web._tcp", "10-0-0-1.addr")
KEYS = st.sampled_from(["web/1", "web/v1", "web/a.b", "v1.web/1", "a/b/web/1", "b/web/1", "web", "any/any"])
ADDRESSES = st.sampled_from(["10.0.0.1", "10.0.0.2", "fd00::1", "web.services.internal", "example.org"])
VALUES = st.one_of(
    st.just("no instance"),
    ADDRESSES.map(lambda address: {"host": address, "port": 80}),
    st.builds(
        lambda address, tags, health: {"address": address, "port": 80, "tags": tags, "health": health},
        ADDRESSES,
        st.lists(st.sampled_from(["v1", "1", "a.b", "b", ""]), max_size=2),
        st.sampled_from(["passing", "critical"]),
    ),
)


def seen(zone: Zone) -> dict[tuple[str, int], object]:
    """What the zone answers at all names. Which one of several aliases it gives is random."""
    found: dict[tuple[str, int], object] = {}
    for name in NAMES:
        for kind in (A, SRV, PTR):
            answer = zone.answer(encode_name(f"{name}.services.internal"), kind)
            assert answer is not None
            found[name, kind] = bool(answer.chain) or (answer.exists, answer.size, {*answer.part(TCP_BYTES)[1]})
    return found


@given(st.lists(st.tuples(KEYS, st.one_of(st.none(), VALUES)), max_size=12))
@example([("web/v1", {"host": "example.org", "port": 80}), ("web/1", {"host": "web.services.internal", "port": 80})])
def test_changes_leave_no_trace(changes: list[tuple[str, Any]]) -> None:
    zone = zone_with({})
    entries: dict[str, Any] = {}
    for key, value in changes:
        seen(zone)
        if value is None:
            zone.put(key, {})
            entries.pop(key, None)
        else:
            change(zone, {key: value})
            entries[key] = value
    new = zone_with(entries)
    assert zone.names.keys() == new.names.keys()
    assert seen(zone) == seen(new)
