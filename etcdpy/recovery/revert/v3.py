"""The requests of a v3 revert. They need no rights beyond the prefix, and work on etcd, too.

The changes go out in transactions that compare each key's `mod_revision`. So a transaction is idempotent, and any
doubt has the same cure: read its keys again, and send those that are still as in the preview. This serves both a
failed comparison and a response that was lost with the leader.

No request tells the server's limits. So the first transaction assumes the defaults, and each refusal halves them.

Kubernetes resumes a broken watch after the last revision that it has seen, and would miss that revision's other keys.
So each of its keys gets a transaction, and with it a revision, of its own.
"""

from __future__ import annotations

from collections import defaultdict, deque
from collections.abc import Iterable, Mapping
from typing import Final, TypeAlias, cast

from etcdpy.client.errors import InvalidRequest, LeaseLost, PermissionDenied, Unavailable, UnknownOutcome
from etcdpy.client.v3 import AsyncClient, Delete, Get, Item, Key, Put
from etcdpy.client.v3.codec import to_bytes
from etcdpy.client.v3.values import key_range, revision_of
from etcdpy.mirror.writing import for_each
from etcdpy.recovery.revert.outcome import ATTEMPTS, CHANGED, Outcome
from etcdpy.recovery.revert.plan import LEASE_IS_GONE, Change, same_item

Batch: TypeAlias = list[Change[Item]]

KUBERNETES_PREFIX: Final = "/registry/"
MAX_OPERATIONS: Final = 128
MAX_BYTES: Final = 1536 << 10
"""The defaults of `--max-txn-ops` and `--max-request-bytes`."""
CHANGE_BYTES: Final = 50
"""For the encoding of a comparison and an operation."""
PAGE_BYTES: Final = 4 << 20
FIRST_PAGE_KEYS: Final = 16
MAX_PAGE_KEYS: Final = 4096

_TOO_MANY: Final = "too many operations"
_TOO_LARGE: Final = ("request is too large", "larger than max")


async def read(etcd: AsyncClient, prefixes: Iterable[bytes], revision: int | None = None) -> dict[str, Item]:
    """The pages of the present may have different revisions. The guards make that safe, and so no compaction can
    overtake the read. The size of a page follows that of the values, so that it arrives within the timeout."""
    found: dict[str, Item] = {}
    for prefix in prefixes:
        keys = key_range(prefix, prefix=True)
        start, limit = keys["key"], FIRST_PAGE_KEYS
        while True:
            page = await etcd.get_range(start, keys["range_end"], limit=limit, revision=revision)
            found.update((item.key, item) for item in page)
            if len(page) < limit:
                break
            start = to_bytes("key", page[-1].key) + b"\0"
            fitting = limit * PAGE_BYTES // sum(len(item.key) + len(item.value) for item in page)
            limit = max(1, min(fitting, 2 * limit, MAX_PAGE_KEYS))
    return found


async def present_revision(etcd: AsyncClient, prefix: bytes) -> int:
    return revision_of(await etcd.call("KV.Range", **key_range(prefix, prefix=True), count_only=True))


async def live_leases(etcd: AsyncClient, leases: Iterable[int], granted_ttls: Mapping[int, int]) -> set[int]:
    """A client can choose a lease's id, and so use it again. A backup knows the TTLs that were granted then: a lease
    with another one is another lease."""
    live: set[int] = set()

    async def ask(lease: int) -> None:
        response = await etcd.call("Lease.LeaseTimeToLive", ID=lease)
        granted = response.get("grantedTTL", 0)
        if response.get("TTL", 0) >= 0 and granted == granted_ttls.get(lease, granted):
            live.add(lease)

    await for_each(leases, ask)
    return live


class Writer:
    def __init__(self, etcd: AsyncClient, granted_ttls: Mapping[int, int], outcome: Outcome) -> None:
        self._etcd = etcd
        self._granted_ttls = granted_ttls
        self._outcome = outcome
        self._max_operations = MAX_OPERATIONS
        self._max_bytes = MAX_BYTES

    async def write(self, changes: Iterable[Change[Item]]) -> None:
        """Raises EtcdError if the cluster stays unavailable, or refuses writes as such."""
        waiting = deque(changes)
        while waiting:
            batch = self._take(waiting)
            try:
                waiting.extendleft(reversed(await self._commit(batch)))
            except InvalidRequest as refusal:
                waiting.extendleft(reversed(self._lower_limits(batch, refusal)))
            except PermissionDenied as refusal:
                await self._write_by_lease(batch, refusal)

    def _take(self, waiting: deque[Change[Item]]) -> Batch:
        batch = [waiting.popleft()]
        size = _size(batch[0])
        while waiting and len(batch) < self._max_operations and (size := size + _size(waiting[0])) <= self._max_bytes:
            if is_of_kubernetes(batch[0]) or is_of_kubernetes(waiting[0]):
                break
            batch.append(waiting.popleft())
        return batch

    async def _commit(self, batch: Batch) -> Batch:
        """Returns the changes that are still to be made, which are fewer."""
        for attempts_left in reversed(range(ATTEMPTS)):
            try:
                rest = await self._attempt(batch)
            except (Unavailable, UnknownOutcome):
                if not attempts_left:
                    raise
            else:
                if len(rest) < len(batch):
                    return rest
        for change in batch:  # each time, a key has come and gone before it could be read
            self._outcome.fail(change.key, CHANGED)
        return []

    async def _attempt(self, batch: Batch) -> Batch:
        guards = [Key(key).mod_revision == _revision(present) for key, present, _ in batch]
        writes = [Delete(key) if old is None else Put(key, old.value, old.lease or None) for key, _, old in batch]
        try:
            if not await self._etcd.transaction(guards, writes):
                return await self._without_changed_keys(batch)
        except LeaseLost:
            return await self._without_ended_leases(batch)
        self._outcome.succeed(len(batch))
        return []

    async def _without_changed_keys(self, batch: Batch) -> Batch:
        """A key that is as wanted counts as done: an earlier attempt has written it, or its lease has deleted it."""
        reading = await self._etcd.transaction(then=[Get(change.key) for change in batch])
        rest = []
        for change, found in zip(batch, cast("list[Item | None]", reading.results), strict=True):
            if _revision(found) == _revision(change.present):
                rest.append(change)
            elif same_item(found, change.wanted):
                self._outcome.succeed()
            else:
                self._outcome.fail(change.key, CHANGED)
        return rest

    async def _without_ended_leases(self, batch: Batch) -> Batch:
        leases = {*map(_lease, batch)} - {0}
        ended = leases - await live_leases(self._etcd, leases, self._granted_ttls)
        for change in batch:
            if _lease(change) in ended:
                self._outcome.leave_out(change.key, LEASE_IS_GONE)
        return [change for change in batch if _lease(change) not in ended]

    def _lower_limits(self, batch: Batch, refusal: InvalidRequest) -> Batch:
        """Returns the changes to send again."""
        is_too_large = any(text in refusal.message for text in _TOO_LARGE)
        if is_too_large and len(batch) == 1:
            self._outcome.fail(batch[0].key, f"the write is larger than --max-request-bytes ({refusal.message})")
            return []
        if is_too_large:
            self._max_bytes = sum(map(_size, batch)) // 2
        elif _TOO_MANY in refusal.message and len(batch) > 1:
            self._max_operations = len(batch) // 2
        else:
            raise refusal
        return batch

    async def _write_by_lease(self, batch: Batch, refusal: PermissionDenied) -> None:
        """To attach a key to a lease, a user needs the right to write all of its keys. One lease that also has keys
        outside of the prefix must not stop the others."""
        groups: defaultdict[int, Batch] = defaultdict(list)
        for change in batch:
            groups[_lease(change)].append(change)
        if len(groups) > 1:
            for lease in sorted(groups, key=bool):
                await self.write(groups[lease])
        elif 0 in groups:
            raise refusal
        else:
            for change in batch:
                self._outcome.fail(change.key, f"you may not write it, or another key of lease {_lease(change):x}")


def is_of_kubernetes(change: Change[Item]) -> bool:
    return change.key.startswith(KUBERNETES_PREFIX)


def _revision(item: Item | None) -> int:
    return 0 if item is None else item.mod_revision


def _lease(change: Change[Item]) -> int:
    return 0 if change.wanted is None else change.wanted.lease


def _size(change: Change[Item]) -> int:
    return CHANGE_BYTES + 2 * len(change.key) + (0 if change.wanted is None else len(change.wanted.value))
