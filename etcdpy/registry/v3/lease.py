"""Keys on one lease: compares those that there should be with those that the lease has.

A key is ours while it is attached to our lease. Each change reads the keys, and writes them if nobody has changed them
since. So a write without a response needs no special care: the next attempt reads its result.

The first write of a key takes it over from an earlier process, whose lease then can't remove it. Later writes leave the
key of a successor alone, until it is free again."""

from __future__ import annotations

import logging
from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple, cast

from etcdpy.client.flow import now
from etcdpy.client.v3 import Client, Delete, EtcdError, Get, InvalidRequest, Item, Key, LeaseLost, PermissionDenied, Put
from etcdpy.client.v3.leases import grant
from etcdpy.registry.v3.layouts import beside
from etcdpy.registry.v3.owner import Owner

log = logging.getLogger(__name__)

BATCH: Final = 128
"""The default of etcd's `--max-txn-ops`."""

UNKNOWN: Final = ""
"""In the place of a value, for a key that must be read again."""


class Wanted(NamedTuple):
    value: str
    replaces: bool
    """Whether the key is also taken over if a running process has another address in it. Otherwise that is another
    instance with the same id, and ours gets a key beside it."""


class LeasedKeys:
    """Call `update` after each change, and at `renews_at`. The lease exists only while a key is wanted."""

    def __init__(self, etcd: Client, ttl: int, every: float, owner: Owner | None = None) -> None:
        """`every` is the time in seconds between two renewals."""
        self.renews_at = float("inf")
        self.refused: dict[str, EtcdError] = {}
        """The keys that the cluster has refused. They are tried again after each renewal."""
        self._etcd = etcd
        self._ttl = ttl
        self._every = every
        self._owner = owner
        self._lease = self._lost_lease = 0
        self._settled: dict[str, str] = {}
        """The keys that need no write, with their values. This includes those of a successor."""
        self._written: set[str] = set()
        """The keys that have had their first write."""
        self._taken: set[str] = set()
        """The keys of other instances."""

    def update(self, wanted: Mapping[str, Wanted]) -> None:
        """Raises an EtcdError if the store may not be up to date."""
        self._taken &= wanted.keys()
        self._written &= self._placed(wanted).keys()
        if not wanted:
            self._revoke()
            return
        if now() >= self.renews_at:
            self.refused.clear()
        while True:
            if self._lease and now() >= self.renews_at:
                self._renew()
            if not self._lease:
                self._grant()
            placed = self._placed(wanted)
            changed = [key for key, one in placed.items() if self._settled.get(key) != one.value]
            old = self._settled.keys() - placed.keys() - self.refused.keys()
            keys = [key for key in changed if key not in self.refused] or [*old]  # a service never lacks both keys
            if not keys:
                return
            try:
                self._write(keys[:BATCH], placed)
            except LeaseLost:
                self._lose()

    def _placed(self, wanted: Mapping[str, Wanted]) -> dict[str, Wanted]:
        return {beside(key, one.value) if key in self._taken else key: one for key, one in wanted.items()}

    def _grant(self) -> None:
        asked = now()
        id = self._owner.new_lease_id() if self._owner else 0
        self._lease = self._etcd.run(grant(self._etcd.session, self._ttl, id))
        self.renews_at = asked + self._every

    def _renew(self) -> None:
        """Also finds the keys that somebody has deleted or replaced."""
        asked = now()
        if self._etcd.leases.renew(self._lease) is None:
            self._lose()
            return
        self.renews_at = asked + self._every
        try:
            found = self._etcd.call("Lease.LeaseTimeToLive", ID=self._lease, keys=True).get("keys", ())
        except PermissionDenied:  # for one of the keys, so each is read
            self._settled = dict.fromkeys(self._settled, UNKNOWN)
        else:
            keys = (key.decode(errors="surrogateescape") for key in found)
            self._settled = {key: self._settled.get(key, UNKNOWN) for key in keys}

    def _lose(self) -> None:
        log.warning("the lease %x of the v3 entries has expired or was revoked, so they are written again", self._lease)
        self._forget()

    def _revoke(self) -> None:
        if self._lease:
            try:
                self._etcd.leases.revoke(self._lease)
            except LeaseLost:
                pass
            finally:  # it may be gone, also after an error
                self.renews_at = 0.0
            for key in self._settled:
                log.info("%s: removed", key)
            self._forget()

    def _forget(self) -> None:
        self._lost_lease, self._lease, self.renews_at = self._lease, 0, float("inf")
        self._settled, self.refused = {}, {}

    def _write(self, keys: Sequence[str], wanted: Mapping[str, Wanted]) -> None:
        """One key that is refused doesn't keep the others out."""
        try:
            self._try(keys, wanted)
        except (InvalidRequest, PermissionDenied) as refusal:
            if len(keys) == 1:
                self.refused[keys[0]] = refusal
                return
            self._write(keys[: len(keys) // 2], wanted)
            self._write(keys[len(keys) // 2 :], wanted)

    def _try(self, keys: Sequence[str], wanted: Mapping[str, Wanted]) -> None:
        found = cast("list[Item | None]", self._etcd.transaction(then=[Get(key) for key in keys]).results)
        items = dict(zip(keys, found, strict=True))
        changes = {key: change for key in keys if (change := self._change(key, items[key], wanted.get(key)))}
        self._settled |= dict.fromkeys(changes, UNKNOWN)
        unchanged = [Key(key).mod_revision == (item.mod_revision if (item := items[key]) else 0) for key in changes]
        if changes and not self._etcd.transaction(when=unchanged, then=[*changes.values()]):
            return
        for key, change in changes.items():
            log.info("%s: %s", key, f"registered as {wanted[key].value}" if isinstance(change, Put) else "removed")
        for key in keys:
            if key in wanted:
                self._settled[key] = wanted[key].value
                self._written.add(key)
            else:
                self._settled.pop(key, None)

    def _change(self, key: str, item: Item | None, wanted: Wanted | None) -> Put | Delete | None:
        if wanted is None:
            return Delete(key) if item and item.lease == self._lease else None
        is_same = item is not None and item.value == wanted.value.encode()
        if item and item.lease == self._lease and is_same:
            return None
        if item and item.lease not in (0, self._lease, self._lost_lease):
            if not (is_same or wanted.replaces):
                log.warning("%s has another owner, so this instance uses the key %s", key, beside(key, wanted.value))
                self._taken.add(key)
                return None
            if key in self._written:
                return None
        return Put(key, wanted.value, lease=self._lease)
