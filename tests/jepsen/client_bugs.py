"""Bugs that clients of etcd have had, as edits of `etcdpy.client`. They show that the checks find such bugs."""

from __future__ import annotations

from contextlib import AbstractContextManager
from typing import Final, NamedTuple

from tests.sim.editing import edited, find, replaced


class Edit(NamedTuple):
    where: str
    old: str
    new: str


CLIENT_BUGS: Final = {
    "client_sends_writes_again": Edit("v3.session:Session._search", "failure.sent and request.writes", "False"),
    "client_resumes_at_the_present": Edit("v3.watching:Following._resume", "max(self._after, self.earliest)", "0"),
    "client_hides_a_compaction": Edit("v3.watching:Watching.next", "return batch", "continue"),
    "client_does_not_wait_for_its_cache": Edit("v3.cache:BaseCache._has_reached", "self._revision >= revision", "True"),
    "client_holds_without_a_clock": Edit("recipes.keeping:Keeping.is_certain", " and now() < self._ends_at", ""),
    "client_guards_nothing": Edit("v3.locks:Lock.guard", "create_revision == (self.token or -1)", "version < 2"),
}


def planted(bug: str) -> AbstractContextManager[None]:
    where, old, new = CLIENT_BUGS[bug]
    function = find(f"etcdpy.client.{where}")
    return replaced(function, edited(function, old, new))
