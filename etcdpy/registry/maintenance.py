"""Instances that an operator has disabled: `etcdpyctl service disable`.

The entry of an instance belongs to the process that refreshes it. So the mark is a key of its own, one for each
service, without a TTL. Readers follow the marks, and show a marked instance as critical. The marks are hidden keys,
because other programs take each visible key below a service for an instance."""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from typing import Final
from urllib.parse import quote, unquote

from etcdpy.client.errors import CompareFailed, KeyExists, KeyNotFound, NotADirectory, PermissionDenied
from etcdpy.client.flow import Flow
from etcdpy.client.keys import delete, get, put
from etcdpy.client.session import Session
from etcdpy.client.values import Event, Node
from etcdpy.client.watching import REMOVALS
from etcdpy.registry.instance import CRITICAL, Instance
from etcdpy.registry.restricted import MARKER

DIRECTORY: Final = "_maintenance"
UNREADABLE: Final = (NotADirectory, PermissionDenied)
"""After these errors, a reader goes on without the marks."""


@dataclass(frozen=True, slots=True)
class Mark:
    """The reasons why a service, or some of its instances, are disabled. A reason may be empty. None means enabled."""

    service: str | None = None
    instances: Mapping[str, str | None] = field(default_factory=dict)
    """The exceptions from `service`, by id."""
    aliases: Mapping[str, str] = field(default_factory=dict)
    """The names that the operator used, if they differ from the directory's: by id, or under "" for the service. They
    let `enable` find the mark while no instance is running."""

    def reason(self, id: str) -> str | None:
        """`id` may also be the last part of a restricted entry's key."""
        return self.instances.get(id, self.instances.get(id.removeprefix(MARKER), self.service))

    def changed(self, id: str | None, reason: str | None, alias: str = "") -> Mark:
        """The mark with another reason for one instance, or without an id for all of them."""
        aliases = {one: name for one, name in self.aliases.items() if id is not None and one != id}
        if alias and reason is not None:
            aliases[id or ""] = alias
        if id is None:
            return Mark(reason, aliases=aliases)
        instances = {**self.instances, id: reason}
        return Mark(self.service, {one: text for one, text in instances.items() if text != self.service}, aliases)


def marks_directory(prefix: str) -> str:
    return f"{prefix.rstrip('/')}/{DIRECTORY}"


def mark_key(prefix: str, name: str) -> str:
    return f"{marks_directory(prefix)}/{quote(name, safe='')}"


def read_mark(value: str) -> Mark:
    """A value in another format disables nothing."""
    try:
        fields = json.loads(value)
        mark = Mark(fields["service"], fields["instances"], fields.get("aliases", {}))
        reasons = [mark.service, *mark.instances.values(), *mark.aliases.values()]
    except (ValueError, RecursionError, LookupError, TypeError, AttributeError):
        return Mark()
    return mark if all(isinstance(one, str | None) for one in reasons) else Mark()


def write_mark(mark: Mark) -> str:
    aliases = {"aliases": mark.aliases} if mark.aliases else {}
    return json.dumps({"service": mark.service, "instances": mark.instances, **aliases})


def marked(instance: Instance, reason: str | None) -> Instance:
    """The instance as readers show it."""
    return instance if reason is None else replace(instance, health=CRITICAL, maintenance=reason)


def set_reason(
    session: Session, prefix: str, name: str, id: str | None, reason: str | None, alias: str = ""
) -> Flow[bool]:
    """Disables an instance, or without an id the whole service. None enables it. Returns whether the mark changed."""
    key = mark_key(prefix, name)
    while True:
        try:
            node = yield from get(session, key, quorum=True)
            old, condition = read_mark(node.value or ""), {"prevIndex": str(node.modified_index)}
        except KeyNotFound:
            old, condition = Mark(), {"prevExist": "false"}
        new = old.changed(id, reason, alias)
        try:
            if new == old:
                return False
            if new == Mark():
                yield from delete(session, key, **condition)
            else:
                yield from put(session, key, write_mark(new), None, **condition)
        except (CompareFailed, KeyExists, KeyNotFound):
            continue  # somebody else has changed the mark
        return True


def disabled_as(session: Session, prefix: str, alias: str) -> Flow[list[tuple[str, str | None]]]:
    """Return what was disabled by this name: services, each with an instance's id, or with None for all instances."""
    try:
        directory = yield from get(session, f"{marks_directory(prefix)}/", quorum=True)
    except (KeyNotFound, NotADirectory, PermissionDenied):
        return []
    return [
        (unquote(file.key.rpartition("/")[2]), id or None)
        for file in directory.files()
        for id, name in read_mark(file.value or "").aliases.items()
        if name == alias
    ]


class Marks:
    """A copy of the marks below a prefix, for `Following`. `changed` gets the name of each service with a new mark."""

    def __init__(self, prefix: str, changed: Callable[[str], None]) -> None:
        self.directory = marks_directory(prefix)
        self._changed = changed
        self._marks: dict[str, Mark] = {}

    def reason(self, name: str, id: str) -> str | None:
        """Returns None if the instance is enabled."""
        mark = self._marks.get(name)
        return mark.reason(id) if mark else None

    def replace(self, key: str, node: Node | None) -> None:
        values = {self._name(file.key): file.value for file in node.files()} if node else {}
        for name in self._marks.keys() | values.keys():
            self._put(name, values.get(name))

    def apply(self, event: Event) -> None:
        node, is_removal = event.node, event.action in REMOVALS
        if node.key.startswith(f"{self.directory}/"):
            self._put(self._name(node.key), None if is_removal else node.value)
        elif is_removal:  # of the directory, or of one above it
            self.replace(self.directory, None)

    def files(self) -> dict[str, str]:
        """The marks as the store has them, by key."""
        return {f"{self.directory}/{quote(name, safe='')}": write_mark(mark) for name, mark in self._marks.items()}

    def _name(self, key: str) -> str:
        return unquote(key.removeprefix(f"{self.directory}/"))

    def _put(self, name: str, value: str | None) -> None:
        """Another thread may call `reason` meanwhile."""
        old = self._marks.get(name)
        if value is None:
            self._marks.pop(name, None)
        else:
            self._marks[name] = read_mark(value)
        if old != self._marks.get(name):
            self._changed(name)
