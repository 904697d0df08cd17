"""`etcdpyctl agent init` and `restore`: the one-time commands that prepare a directory for `agent run`."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import click

from etcdpy.agent import starting
from etcdpy.agent.directory import Directory
from etcdpy.cli.agent_support import (
    address_option,
    advertise_address_option,
    directory_option,
    failures,
    name_option,
    parsed,
    require_server_extra,
)
from etcdpy.cli.etcdctl.command import Failure
from etcdpy.cli.etcdctl.snapshot_terminal import one_line_errors, progress_line
from etcdpy.cli.paths import COPY_WITH_RCLONE, local_path
from etcdpy.recovery import moments
from etcdpy.recovery.ownership import hand_over


@contextmanager
def _preparing(directory: Directory) -> Iterator[None]:
    """Lock the directory. Root may run these commands for an agent that runs as the directory's owner."""
    with failures():
        require_server_extra()
        with directory.locked():
            before = set(directory.path.iterdir())
            try:
                yield
            finally:
                written = {directory.state, directory.roster, directory.pki, directory.data}
                if directory.state.exists():
                    paths = [path for path in directory.path.iterdir() if path in written or path not in before]
                    hand_over(paths, directory.path)


@click.command()
@directory_option
@name_option
@address_option
@advertise_address_option
def init(directory: Directory, **flags: Any) -> None:
    """Create a new cluster with this host as its first member.

    Run this once, and then start `agent run`. Keep it out of startup scripts, where it would turn a lost disk into a
    second cluster.
    """
    with _preparing(directory):
        state = asyncio.run(starting.init(directory, starting.Options(**flags)))
    click.echo(f"Created a cluster, with {state.name} at {state.address} as its first member. Now start the agent.")


def _moment(text: str) -> int:
    try:
        return moments.parse(text, moments.now())
    except ValueError as error:
        raise ValueError(f"{text!r}: {error}") from None


@click.command()
@directory_option
@click.argument("source")
@click.option("--until", metavar="TIME", callback=parsed(_moment), help="Restore this point in time, as in '10m ago'.")
@click.option("--until-revision", metavar="REVISION", type=click.IntRange(min=1), help="Restore this v3 revision.")
@click.option("--history", metavar="ID", help="The history to restore, if the backup contains several.")
@name_option
@address_option
@advertise_address_option
def restore(
    directory: Directory, source: str, until: int | None, until_revision: int | None, history: str | None, **flags: Any
) -> None:
    """Restore the cluster from a --backup-dir or a snapshot file.

    Run this on one host, old or new, while its agent is stopped, and then start `agent run`. The other server hosts
    rejoin; if the address is new, give it to them with --join. Existing data is set aside, never deleted. A snapshot
    file contains no CA, so on a new host it locks out all other hosts and applications.
    """
    if not source:
        raise click.ClickException("SOURCE '': expected a backup directory or a snapshot file")
    if until is not None and until_revision is not None:
        raise click.ClickException("give either --until or --until-revision")
    with _preparing(directory):
        from etcdpy.agent import restoring  # loads the server, which a running agent doesn't need
        from etcdpy.recovery.history_choice import Until

        path, point = local_path(source, COPY_WITH_RCLONE), Until(until, until_revision, history)
        try:
            with one_line_errors(), progress_line(path) as progress:
                lines = restoring.restore(directory, path, starting.Options(**flags), point, progress)
        except Failure as failure:
            raise click.ClickException(str(failure).removeprefix("Error: ")) from None
    click.echo("\n".join(lines))
