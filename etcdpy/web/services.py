"""The registered services, in all formats of the registry."""

from __future__ import annotations

from collections.abc import Callable, Generator

from etcdpy.registry.formats import DEFAULT_PREFIXES, read
from etcdpy.registry.instance import fields_of
from etcdpy.registry.maintenance import mark_key, marked, marks_directory, read_mark
from etcdpy.sorting import sorted_in_steps
from etcdpy.v2.store.store import Store
from etcdpy.web.keys import keys_below


def instances(store: Store, may_read: Callable[[str], bool]) -> Generator[None, None, object]:
    """All instances that the user may see, sorted by service and id. Disabled ones are critical."""
    found = []
    for prefix in DEFAULT_PREFIXES:
        marks = {}
        for node in keys_below(store, marks_directory(prefix)):
            yield None
            if node is not None and node.value is not None:
                marks[node.key] = read_mark(node.value)
        for node in keys_below(store, prefix):
            yield None
            if node is None or node.value is None:
                continue
            name, _, id = node.key.removeprefix(f"{prefix}/").rpartition("/")
            if name and may_read(node.key) and (instance := read(name, id, node.value)):
                reason = marks[mark].reason(id) if (mark := mark_key(prefix, name)) in marks else None
                instance = marked(instance, reason if reason is None or may_read(mark) else "")
                found.append((instance.name, instance.id, fields_of(instance)))
    ordered = yield from sorted_in_steps(found, lambda one: one[:2])
    return [fields for _, _, fields in ordered]
