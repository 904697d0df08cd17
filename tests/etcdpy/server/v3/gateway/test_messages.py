"""The names in messages mean the same numbers as in the store."""

from __future__ import annotations

from enum import IntEnum

import pytest

from etcdpy.base.golang.json_values import loads
from etcdpy.base.protocol import messages
from etcdpy.base.protocol.kinds import Message
from etcdpy.server.v3.commands import AlarmKind, CompareResult, CompareTarget, PermissionKind, SortOrder, SortTarget
from etcdpy.server.v3.gateway.json_codec import codec_of


@pytest.mark.parametrize(
    ("message", "field", "numbers"),
    [
        (messages.RANGE_REQUEST, "sort_order", SortOrder),
        (messages.RANGE_REQUEST, "sort_target", SortTarget),
        (messages.COMPARE, "result", CompareResult),
        (messages.COMPARE, "target", CompareTarget),
        (messages.ALARM_REQUEST, "alarm", AlarmKind),
        (messages.PERMISSION, "permType", PermissionKind),
    ],
)
def test_each_name_of_an_enumeration_has_its_number(message: Message, field: str, numbers: type[IntEnum]) -> None:
    for number in numbers:
        assert codec_of(message).decode(loads(f'{{"{field}":"{number.name}"}}'.encode())) == {field: number}


def test_ids_of_members_are_unsigned_and_those_of_leases_are_signed() -> None:
    for message in (messages.MEMBER_REMOVE_REQUEST, messages.MEMBER_UPDATE_REQUEST):
        assert codec_of(message).decode(loads(b'{"ID":"18446744073709551615"}')) == {"ID": 2**64 - 1}
    for message in (messages.LEASE_REVOKE_REQUEST, messages.LEASE_GRANT_REQUEST, messages.LEASE_TIME_TO_LIVE_REQUEST):
        assert codec_of(message).decode(loads(b'{"ID":"-1"}')) == {"ID": -1}
