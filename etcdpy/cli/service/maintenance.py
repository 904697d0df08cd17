"""`etcdpyctl service disable` and `enable`."""

from __future__ import annotations

import click

from etcdpy.cli.connecting import client_of, connects
from etcdpy.cli.etcdctl.connection import Target
from etcdpy.cli.service.flags import prefix
from etcdpy.client import Client, KeyNotFound, NotADirectory, PermissionDenied
from etcdpy.registry.formats import DEFAULT_PREFIXES, key_of
from etcdpy.registry.maintenance import set_reason


@click.command()
@click.argument("name")
@click.argument("id", required=False)
@click.option("--reason", default="", metavar="TEXT", help="Shown with the disabled instances.")
@prefix
@connects
def disable(target: Target, name: str, id: str | None, reason: str, prefix: str | None) -> None:
    """Take the instance ID, or the whole service NAME, out for maintenance.

    It is critical until `etcdpyctl service enable`, also if it is registered again in the meantime.
    """
    with client_of(target) as etcd:
        places = [one for one in _readable(etcd, prefix, name) if _has_entry(etcd, one, name, id)]
        if not places:
            raise _unknown(name, id)
        for place in places:
            etcd.run(set_reason(etcd.session, place, name, id, reason))
    click.echo(f"Disabled {_described(name, id)}")


@click.command()
@click.argument("name")
@click.argument("id", required=False)
@prefix
@connects
def enable(target: Target, name: str, id: str | None, prefix: str | None) -> None:
    """End the maintenance of the instance ID, or of all instances of the service NAME."""
    with client_of(target) as etcd:
        places = _readable(etcd, prefix, name)
        changed = [place for place in places if etcd.run(set_reason(etcd.session, place, name, id, None))]
        if not changed and not any(_has_entry(etcd, place, name, id) for place in places):
            raise _unknown(name, id)
    click.echo(f"Enabled {_described(name, id)}" if changed else f"Nothing to do for {_described(name, id)}")


def _readable(etcd: Client, prefix: str | None, name: str) -> list[str]:
    """The directories of services that this user may read. Raises PermissionDenied if there is none."""
    found, refusals = [], []
    for one in (prefix,) if prefix else DEFAULT_PREFIXES:
        try:
            _has_entry(etcd, one, name, None)
            found.append(one)
        except PermissionDenied as refusal:
            refusals.append(refusal)
    if not found:
        raise refusals[0]
    return found


def _has_entry(etcd: Client, prefix: str, name: str, id: str | None) -> bool:
    """A service may have none at the moment, because the plain formats have no entry for a critical instance."""
    parts = name.split("/") if id is None else [*name.split("/"), *id.split("/")]
    if not {"", ".", ".."}.isdisjoint(parts):  # the store would find `web/`, but its mark would match nothing
        return False
    try:
        node = etcd.get(key_of(prefix, name, id or "").rstrip("/"), quorum=True)
    except (KeyNotFound, NotADirectory):
        return False
    return node.dir == (id is None)


def _described(name: str, id: str | None) -> str:
    return f"all instances of {name}" if id is None else f"{id} of {name}"


def _unknown(name: str, id: str | None) -> click.ClickException:
    if id is None:
        return click.ClickException(f"there is no service {name!r}")
    return click.ClickException(f"the service {name!r} has no instance with the id {id!r}")
