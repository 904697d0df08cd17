"""The registered services, in all formats of the registry."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

from etcdpy.registry.formats import DEFAULT_PREFIXES, read
from etcdpy.registry.instance import fields_of
from etcdpy.registry.maintenance import mark_key, marked, marks_directory, read_mark
from etcdpy.v2.store.key_node import File
from etcdpy.v2.store.store import Store
from etcdpy.web.keys import keys_below


async def instances(store: Store, may_read: Callable[[str], bool]) -> list[Mapping[str, Any]]:
    """All instances that the user may see, sorted by service and id. Disabled ones are critical."""
    found = []
    for prefix in DEFAULT_PREFIXES:
        files = keys_below(store, marks_directory(prefix))
        marks = {key: read_mark(node.value) async for key, node in files if isinstance(node, File)}
        async for key, node in keys_below(store, prefix):
            name, _, id = key.removeprefix(f"{prefix}/").rpartition("/")
            if name and isinstance(node, File) and may_read(key) and (instance := read(name, id, node.value)):
                reason = marks[mark].reason(id) if (mark := mark_key(prefix, name)) in marks else None
                found.append(marked(instance, reason if reason is None or may_read(mark) else ""))
    return [fields_of(instance) for instance in sorted(found, key=lambda one: (one.name, one.id))]
