"""`etcdpyctl member`: commands for one member of a cluster."""

from __future__ import annotations

import ssl
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import click

from etcdpy.cli.etcdctl.connection import Target
from etcdpy.client.tls import make_context

_file = click.Path(path_type=Path, exists=True, dir_okay=False)
_directory = click.Path(path_type=Path, exists=True, file_okay=False)


member = click.Group("member")


@member.command("rebuild")
@click.option("--data-dir", type=_directory, required=True, help="Data directory of the stopped member.")
@click.option("--wal-dir", type=_directory, help="The member's --wal-dir, if it has one.")
@click.option("--endpoints", required=True, metavar="URL,...", help="Client URLs of the other members.")
@click.option("--name", help="Name of the member. Needed only if its log is lost.")
@click.option("--cacert", type=_file, help="CA certificates used to verify the members.")
@click.option("--cert", type=_file, help="Client certificate to log in with.")
@click.option("--key", type=_file, help="Private key for --cert.")
@click.option("--user", metavar="NAME[:PASSWORD]", envvar="ETCDPYCTL_USER", help="User, if authentication is enabled.")
def rebuild_command(
    data_dir: Path,
    wal_dir: Path | None,
    endpoints: str,
    name: str | None,
    cacert: Path | None,
    cert: Path | None,
    key: Path | None,
    user: str | None,
) -> None:
    """Rebuild a member with damaged or lost files.

    The member must be stopped, and the others running. This removes it from the cluster, and adds it again with a new
    id and the same peer URLs. A learner stays a learner. Its old files are kept. Afterwards, start the member with its
    usual command line: it copies the data from the other members. If this command is interrupted, run it again.
    """
    # Imported late, so that other commands don't load these parts of the server.
    from cluster.storage.data_dir import DataDir
    from cluster.storage.disk import RealDisk
    from etcdpy.offline.members_api import MembersApi
    from etcdpy.offline.rebuild import give_to_owner, rebuild, refuse_etcd

    with _failures():
        urls = Target((), str(cacert or ""), str(cert or ""), str(key or "")).at(endpoints).endpoints
        try:
            api = MembersApi(urls, _tls(cacert, cert, key), _credentials(user))
        except ValueError as error:
            raise click.UsageError(str(error)) from None
        places = str(data_dir), None if wal_dir is None else str(wal_dir)
        refuse_etcd(*places, api)
        directory = DataDir.open(*places)
        try:
            added = rebuild(RealDisk(), directory, api, name, click.echo)
        finally:
            give_to_owner(directory)
            directory.close()
        click.echo(
            f"added as new member {added.id:x}; start it as usual, and it copies the data from the other members"
        )


def _tls(cacert: Path | None, cert: Path | None, key: Path | None) -> ssl.SSLContext:
    if (cert is None) != (key is None):
        raise click.UsageError("--cert and --key must both be given, or neither")
    return make_context(cacert, cert, key)


def _credentials(user: str | None) -> tuple[str, str] | None:
    if user is None:
        return None
    name, colon, password = user.partition(":")
    return name, password if colon else click.prompt("Password", hide_input=True)


@contextmanager
def _failures() -> Iterator[None]:
    """Shows expected failures as one line, without a traceback."""
    from cluster.storage.data_dir import DataDirInUse
    from cluster.storage.failures import DataCorrupt, DiskFull, StorageFailed
    from etcdpy.offline.members_api import ApiError
    from etcdpy.offline.rebuild import CannotRebuild

    try:
        yield
    except (ApiError, CannotRebuild, DataDirInUse, DataCorrupt, DiskFull, StorageFailed, OSError) as error:
        raise click.ClickException(str(error)) from None
