"""Prints responses in the formats of `etcdctl` 3.5. A response lacks the fields that have their default value."""

from __future__ import annotations

import json
import sys
from base64 import b64encode
from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from etcdpy.base.golang.quote import quote
from etcdpy.base.protocol.kinds import Fields
from etcdpy.cli.etcdctl.output import size, table

Lines = Iterator[str | bytes]

EVENTS: Final = ("PUT", "DELETE")
ALARMS: Final = ("NONE", "NOSPACE", "CORRUPT")
STATUS_COLUMNS: Final = (
    *("ENDPOINT", "ID", "VERSION", "DB SIZE", "IS LEADER", "IS LEARNER"),
    *("RAFT TERM", "RAFT INDEX", "RAFT APPLIED INDEX", "ERRORS"),
)
MEMBER_COLUMNS: Final = ("ID", "STATUS", "NAME", "PEER ADDRS", "CLIENT ADDRS", "IS LEARNER")


def show(lines: Iterable[str | bytes]) -> None:
    """Keys and values stay bytes."""
    for line in lines:
        sys.stdout.buffer.write((line if isinstance(line, bytes) else line.encode(errors="surrogateescape")) + b"\n")
    sys.stdout.buffer.flush()


class Printer:
    """The format `simple`. Each method yields the lines for one kind of response."""

    def __init__(self, hex: bool) -> None:
        self._hex = hex

    def get(self, response: Fields) -> Lines:
        for item in response.get("kvs", ()):
            yield from self._item(item)

    def values(self, response: Fields) -> Lines:
        return (self._text(item.get("value", b"")) for item in response.get("kvs", ()))

    def count(self, response: Fields) -> Lines:
        yield str(response.get("count", 0))

    def put(self, response: Fields) -> Lines:
        yield "OK"
        yield from self._item(response.get("prev_kv"))

    def delete(self, response: Fields) -> Lines:
        yield str(response.get("deleted", 0))
        for item in response.get("prev_kvs", ()):
            yield from self._item(item)

    def event(self, header: Fields, event: Fields) -> Lines:
        yield EVENTS[event.get("type", 0)]
        yield from self._item(event.get("prev_kv"))
        yield from self._item(event["kv"])

    def alarms(self, response: Fields) -> Lines:
        for alarm in response.get("alarms", ()):
            member = f"memberID:{alarm['memberID']} " if "memberID" in alarm else ""
            yield f"{member}alarm:{_alarm_name(alarm)} "

    def statuses(self, statuses: Sequence[tuple[str, Fields]]) -> Lines:
        return (", ".join(_status_row(*one)) for one in statuses)

    def members(self, response: Fields) -> Lines:
        return (", ".join(_member_row(one)) for one in response["members"])

    def _item(self, item: Fields | None) -> Lines:
        if item is not None:
            yield self._text(item["key"])
            yield self._text(item.get("value", b""))

    def _text(self, data: bytes) -> str | bytes:
        return "".join(f"\\x{byte:02x}" for byte in data) if self._hex else data


class _Table(Printer):
    """Only statuses and members have a table."""

    def members(self, response: Fields) -> Lines:
        yield table(MEMBER_COLUMNS, [_member_row(one) for one in response["members"]])

    def statuses(self, statuses: Sequence[tuple[str, Fields]]) -> Lines:
        yield table(STATUS_COLUMNS, [_status_row(*one) for one in statuses])


class _Json(Printer):
    def get(self, response: Fields) -> Lines:
        """In the order of Go's fields, whichever the server has chosen."""
        return _as_json({name: response[name] for name in ("header", "kvs", "more", "count") if name in response})

    def put(self, response: Fields) -> Lines:
        return _as_json(response)

    count = get
    delete = alarms = members = put

    def event(self, header: Fields, event: Fields) -> Lines:
        return _as_json(
            {"Header": header, "Events": [event], "CompactRevision": 0, "Canceled": False, "Created": False}
        )

    def statuses(self, statuses: Sequence[tuple[str, Fields]]) -> Lines:
        return _as_json([{"Endpoint": url, "Status": status} for url, status in statuses])


class _Fields(Printer):
    def get(self, response: Fields) -> Lines:
        yield from _header(response["header"])
        for item in response.get("kvs", ()):
            yield from _item_fields(item)
        yield from _named(More=response.get("more", False), Count=response.get("count", 0))

    count = get

    def put(self, response: Fields) -> Lines:
        yield from _header(response["header"])
        yield from _item_fields(response.get("prev_kv"), "Prev")

    def delete(self, response: Fields) -> Lines:
        yield from _header(response["header"])
        yield from _named(Deleted=response.get("deleted", 0))
        for item in response.get("prev_kvs", ()):
            yield from _item_fields(item, "Prev")

    def event(self, header: Fields, event: Fields) -> Lines:
        yield from _named(ClusterID=header["cluster_id"], Revision=header["revision"])
        yield from _named(Type=EVENTS[event.get("type", 0)])
        yield from _item_fields(event.get("prev_kv"), "Prev")
        yield from _item_fields(event["kv"])

    def alarms(self, response: Fields) -> Lines:
        yield from _header(response["header"])
        for alarm in response.get("alarms", ()):
            yield from _named(MemberID=alarm.get("memberID", 0), AlarmType=_alarm_name(alarm))
            yield ""

    def statuses(self, statuses: Sequence[tuple[str, Fields]]) -> Lines:
        for url, status in statuses:
            yield from _header(status["header"])
            yield from _named(
                Version=quote(status.get("version", "")),
                DBSize=status.get("dbSize", 0),
                Leader=status.get("leader", 0),
                IsLearner=status.get("isLearner", False),
                RaftIndex=status.get("raftIndex", 0),
                RaftAppliedIndex=status.get("raftAppliedIndex", 0),
                Errors=f"[{' '.join(status.get('errors', ()))}]",
                Endpoint=quote(url),
            )
            yield ""

    def members(self, response: Fields) -> Lines:
        yield from _header(response["header"])
        for member in response["members"]:
            yield from _named(ID=member["ID"], Name=quote(member.get("name", "")))
            for url in member.get("peerURLs") or ():
                yield from _named(PeerURL=quote(url))
            for url in member.get("clientURLs") or ():
                yield from _named(ClientURL=quote(url))
            yield from _named(IsLearner=_learner_text(member))
            yield ""


FORMATS: Final = {"simple": Printer, "json": _Json, "fields": _Fields, "table": _Table}


def _as_json(value: object) -> Lines:
    yield json.dumps(value, separators=(",", ":"), default=lambda data: b64encode(data).decode())


def _named(prefix: str = "", **values: object) -> Lines:
    for name, value in values.items():
        text = quote(value.decode(errors="surrogateescape")) if isinstance(value, bytes) else _plain(value)
        yield f'"{prefix}{name}" : {text}'


def _plain(value: object) -> str:
    return str(value).lower() if isinstance(value, bool) else str(value)


def _header(header: Fields) -> Lines:
    names = {"ClusterID": "cluster_id", "MemberID": "member_id", "Revision": "revision", "RaftTerm": "raft_term"}
    return _named(**{shown: header.get(name, 0) for shown, name in names.items()})


def _item_fields(item: Fields | None, prefix: str = "") -> Lines:
    if item is not None:
        yield from _named(
            prefix,
            Key=item["key"],
            CreateRevision=item.get("create_revision", 0),
            ModRevision=item.get("mod_revision", 0),
            Version=item.get("version", 0),
            Value=item.get("value", b""),
            Lease=item.get("lease", 0),
        )


def _alarm_name(alarm: Fields) -> str:
    number = alarm.get("alarm", 0)
    return ALARMS[number] if 0 <= number < len(ALARMS) else str(number)


def _learner_text(member: Fields) -> str:
    is_learner = member.get("isLearner", False)
    return "unknown" if is_learner is None else _plain(is_learner)


def _member_row(member: Fields) -> list[str]:
    name = member.get("name", "")
    urls = (",".join(member.get(kind) or ()) for kind in ("peerURLs", "clientURLs"))
    return [f"{member['ID']:x}", "started" if name else "unstarted", name, *urls, _learner_text(member)]


def _status_row(url: str, status: Fields) -> list[str]:
    member = status["header"].get("member_id", 0)
    return [
        url,
        f"{member:x}",
        status.get("version", ""),
        size(status.get("dbSize", 0)),
        _plain(status.get("leader") == member),
        _plain(status.get("isLearner", False)),
        *(str(status.get(name, 0)) for name in ("raftTerm", "raftIndex", "raftAppliedIndex")),
        ", ".join(status.get("errors", ())),
    ]
