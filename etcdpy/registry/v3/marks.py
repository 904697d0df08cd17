"""Disabled instances, for the writers of v3 keys. Their readers know no marks, so the writer must remove the keys.

A writer that also has v2 entries follows the marks of `maintenance.py`. Any other one doesn't use the v2 API at all.
Its marks are v3 keys of the same form, with names and ids as DNS has them, so that users may give either spelling."""

from __future__ import annotations

import contextlib
import logging
import threading
from abc import ABC, abstractmethod
from collections.abc import Callable
from typing import Final

from etcdpy.base.daemon_threads import start_thread
from etcdpy.client.blocking.client import Client as V2Client
from etcdpy.client.blocking.connections import Interrupted
from etcdpy.client.errors import ClientClosed, EtcdError, NoV2Api, PermissionDenied
from etcdpy.client.v3 import Client, Item
from etcdpy.client.watching import RETRY_SECONDS
from etcdpy.registry.following import REFUSED_SECONDS, Following
from etcdpy.registry.instance import Instance
from etcdpy.registry.maintenance import UNREADABLE, Mark, Marks, mark_key, marks_directory, read_mark, write_mark
from etcdpy.registry.v3.layouts import V3Layout, dns_name, id_label

log = logging.getLogger(__name__)

NOT_PERMITTED: Final = 7
"""gRPC's status for a user without the permission. A failed login has another one."""


def has_v3_entry(etcd: Client, layout: V3Layout, name: str, id: str | None) -> bool:
    """Without an id, whether the service has any. A disabled instance counts, though it has no key. Raises
    PermissionDenied for a user who can't read the marks."""
    item = etcd.get(_key(layout, name))
    keys = [layout.key(format, name, id or "") for format in layout.formats]
    for key in keys:
        with contextlib.suppress(PermissionDenied):  # a user may need only one of the formats
            if etcd.count(key) if id is None else etcd.get(key):
                return True
    return item is not None and (id is None or _mark(item).reason(id_label(id)) is not None)


def set_v3_reason(etcd: Client, layout: V3Layout, name: str, id: str | None, reason: str | None) -> bool:
    """Like `set_reason` of v2."""

    def changed(item: Item | None) -> str | None:
        mark = _mark(item).changed(id and id_label(id), reason)
        return None if mark == Mark() else write_mark(mark)

    old = etcd.get(_key(layout, name))
    if changed(old) == (old and old.text):
        return False
    etcd.modify(_key(layout, name), changed)
    return True


def _key(layout: V3Layout, name: str) -> str:
    return mark_key(layout.services, dns_name(name))


def _mark(item: Item | None) -> Mark:
    return read_mark(item.value.decode(errors="replace")) if item else Mark()


class FollowedMarks(ABC):
    """The marks of one directory. A thread keeps them up to date, and calls `changed`. It ends with its client."""

    def __init__(self, changed: Callable[[], None]) -> None:
        self.are_read = False
        """Until then, a disabled instance looks like a passing one. Also true if there are none for this user."""
        self.error: EtcdError | None = None
        """The reason why they aren't read yet."""
        self._changed = changed
        self._closed = threading.Event()
        start_thread("etcdpy follows the marks", self._run)

    @abstractmethod
    def disables(self, instance: Instance) -> bool: ...

    @abstractmethod
    def _follow(self) -> None: ...

    def close(self) -> None:
        self._closed.set()

    def _run(self) -> None:
        with contextlib.suppress(ClientClosed, Interrupted):
            self._follow()

    def _report(self, error: EtcdError | None) -> None:
        self.are_read |= error is None
        self.error = error
        self._changed()


class V2Marks(FollowedMarks):
    def __init__(self, etcd: V2Client, prefix: str, changed: Callable[[], None]) -> None:
        self._etcd = etcd
        self._marks = Marks(prefix, lambda _: None)
        super().__init__(changed)

    def disables(self, instance: Instance) -> bool:
        return self._marks.reason(instance.name, instance.id) is not None

    def close(self) -> None:
        super().close()
        self._etcd.close()

    def _follow(self) -> None:
        following = Following(self._etcd.session, self._marks.directory, self._marks)
        with contextlib.closing(following):
            while True:
                if change := self._etcd.run(following.next(), self._closed):
                    following.apply(change)
                self._report(None if isinstance(following.error, (*UNREADABLE, NoV2Api)) else following.error)


class V3Marks(FollowedMarks):
    def __init__(self, etcd: Client, layout: V3Layout, changed: Callable[[], None]) -> None:
        self._etcd = etcd
        self._layout = layout
        self._marks: dict[str, Mark] = {}
        """By key."""
        super().__init__(changed)

    def disables(self, instance: Instance) -> bool:
        mark = self._marks.get(_key(self._layout, instance.name)) if self._marks else None
        return mark is not None and mark.reason(id_label(instance.id)) is not None

    def _follow(self) -> None:
        directory = f"{marks_directory(self._layout.services)}/"
        while not self._closed.is_set():
            try:
                with self._etcd.watch(directory, prefix=True, after=self._read(directory)) as watch:
                    for _ in watch:  # marks are few, and rarely change
                        self._read(directory)
            except ClientClosed:
                raise
            except EtcdError as error:
                is_unreadable = isinstance(error, PermissionDenied) and error.code == NOT_PERMITTED
                if is_unreadable and not self.are_read:
                    log.warning("`service disable` has no effect here, because this user can't read %s", directory)
                self._report(None if is_unreadable else error)
                self._closed.wait(REFUSED_SECONDS if isinstance(error, PermissionDenied) else RETRY_SECONDS)

    def _read(self, directory: str) -> int:
        items = self._etcd.get_prefix(directory)
        self._marks = {item.key: _mark(item) for item in items}
        self._report(None)
        return items.revision
