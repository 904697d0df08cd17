"""The part of a revert's preview that compares its bytes with the quota."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from typing import Final, NamedTuple

import click

from etcdpy.cli.clients import client_of
from etcdpy.cli.etcdctl.connection import Target
from etcdpy.cli.etcdctl.output import size
from etcdpy.recovery.revert.space import COMFORTABLE_PERCENT, FULLEST_PERCENT, Usage, read_usage

RESPONSE_SECONDS: Final = 2.0
NOTABLE_BYTES: Final = 1 << 20
"""The preview doesn't mention fewer, unless the store is almost full."""


class NeededSpace(NamedTuple):
    """The revert adds `added` bytes. `revision` is the one that it reads from the store's own history, if any."""

    target: Target
    added: int
    revision: int | None = None
    added_on_etcd: int = 0

    def preview(self) -> None:
        """Raises ClickException if they don't fit."""
        usage = self.require()
        if usage and (self.added >= NOTABLE_BYTES or usage.percent_with(self._added_to(usage)) >= COMFORTABLE_PERCENT):
            click.echo(f"Space: {self._describe(usage)}.")
        elif self.added >= NOTABLE_BYTES:
            click.echo(f"Warning: the revert adds {size(self.added)}, and no member tells its quota.", err=True)

    def require(self) -> Usage | None:
        """Returns the fullest member's figures, because any member can raise the alarm. Raises ClickException."""
        with ThreadPoolExecutor() as pool:
            found = filter(None, pool.map(self._usage_at, self.target.endpoints if self.added else ()))
            usage = max(found, key=lambda one: one.percent_with(self._added_to(one)), default=None)
        if usage is None or usage.percent_with(self._added_to(usage)) <= FULLEST_PERCENT:
            return usage
        other_cure = (
            "Or free space: delete other keys, and run `etcdpyctl v3 compact` (on etcd, also `etcdctl defrag`)."
        )
        if self.revision:
            other_cure = f"Don't compact beyond revision {self.revision}, unless you have a backup for --from."
        quota = usage.quota_for(self._added_to(usage))
        raise click.ClickException(
            f"nothing was changed, because a full store would stop all writers: {self._describe(usage)}. Restart the"
            f" members one by one with --quota-backend-bytes={quota} or more. {other_cure}"
        )

    def _added_to(self, usage: Usage) -> int:
        return self.added_on_etcd if usage.is_etcd else self.added

    def _usage_at(self, url: str) -> Usage | None:
        with client_of(self.target._replace(endpoints=(url,), learns=False, timeout=RESPONSE_SECONDS)) as member:
            return read_usage(member)

    def _describe(self, usage: Usage) -> str:
        return (
            f"the revert adds {size(self._added_to(usage))} to {size(usage.used)}, which makes"
            f" {usage.percent_with(self._added_to(usage)):.0f} % of the quota of {size(usage.quota)}"
        )
