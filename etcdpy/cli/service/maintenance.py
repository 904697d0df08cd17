"""`etcdpyctl service disable` and `enable`."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator
from functools import partial
from typing import NamedTuple

import click

from etcdpy.cli.clients import client_of
from etcdpy.cli.connecting import connects
from etcdpy.cli.etcdctl.connection import Target
from etcdpy.cli.service.flags import domain, one_prefix
from etcdpy.client import Client, EtcdError, KeyNotFound, NotADirectory, NoV2Api, PermissionDenied, Unavailable
from etcdpy.client.derived import v3_client_like
from etcdpy.registry import Discovery
from etcdpy.registry.formats import DEFAULT_PREFIXES, V3_FORMATS, key_of
from etcdpy.registry.maintenance import disabled_as, set_reason
from etcdpy.registry.naming import names_whole_service
from etcdpy.registry.v3.layouts import V3Layout
from etcdpy.registry.v3.marks import has_v3_entry, set_v3_reason


@click.command()
@click.argument("name")
@click.argument("id", required=False)
@click.option("--reason", default="", metavar="TEXT", help="Shown with the disabled instances.")
@one_prefix
@domain
@connects
def disable(target: Target, name: str, id: str | None, reason: str, prefix: str | None, domain: str | None) -> None:
    """Put the instance ID, or the whole service NAME, into maintenance mode.

    It is critical until `etcdpyctl service enable`, even if it registers again. Its keys for
    CoreDNS and gRPC are removed.
    """
    with _places(target, prefix, domain, name, id) as (places, unknown):
        found = [one for one in places if one.has_entry]
        for place in found:
            place.set_reason(reason)
        if not found:
            raise unknown
    click.echo(f"Disabled {_described(name, id)}")


@click.command()
@click.argument("name")
@click.argument("id", required=False)
@one_prefix
@domain
@connects
def enable(target: Target, name: str, id: str | None, prefix: str | None, domain: str | None) -> None:
    """Take the instance ID, or the whole service NAME, out of maintenance mode."""
    with _places(target, prefix, domain, name, id) as (places, unknown):
        changed = [one for one in places if one.set_reason(None)]
        if not changed and not any(one.has_entry for one in places):
            raise unknown
    click.echo(f"Enabled {_described(name, id)}" if changed else f"Nothing to do for {_described(name, id)}")


class _Place(NamedTuple):
    """Where the service may have a mark: a directory of v2, or the keys of v3."""

    has_entry: bool
    set_reason: Callable[[str | None], bool]


@contextlib.contextmanager
def _places(
    target: Target, prefix: str | None, domain: str | None, name: str, id: str | None
) -> Iterator[tuple[list[_Place], click.ClickException]]:
    """Those that this user may read, and the error for a service that none has. Raises the reason if there is none."""
    layout = V3Layout.of(V3_FORMATS, prefix, domain)
    places: list[_Place] = []
    errors: list[EtcdError] = []
    unknown = _unknown(name, id)

    with client_of(target) as etcd, v3_client_like(etcd) as v3:
        for one in (prefix,) if prefix else DEFAULT_PREFIXES:
            try:
                places += _v2_places(etcd, one, name, id)
            except (NoV2Api, PermissionDenied) as error:
                errors.append(error)
        try:
            if _is_key(name, id) and has_v3_entry(v3, layout, name, id):
                places.append(_Place(True, partial(set_v3_reason, v3, layout, name, id)))
        except EtcdError as error:  # most users of v2 have no access to v3
            errors.append(error)
            unknown += f" in v2, and v3 can't be read: {error}"
        if not places:
            _raise_reason(errors)
        yield places, click.ClickException(unknown)


def _v2_places(etcd: Client, prefix: str, name: str, id: str | None) -> list[_Place]:
    """A mark belongs to a directory, and one name may stand for several, such as one for each port."""

    def set_mark(service: str, instance: str | None, reason: str | None) -> bool:
        alias = "" if service == name else name.lower()
        return etcd.run(set_reason(etcd.session, prefix, service, instance, reason, alias))

    _has_entry(etcd, prefix, name, None)  # raises if the user may not read the service
    targets = {(name, id): _has_entry(etcd, prefix, name, id)}
    for service, marked in etcd.run(disabled_as(etcd.session, prefix, name.lower())):
        if id in (None, marked):
            targets[service, marked] = True
    if _is_key(name, id):
        with contextlib.suppress(NotADirectory, PermissionDenied), Discovery(etcd, name, prefix=prefix) as discovery:
            for instance in discovery.instances(all=True):
                if id is None and names_whole_service(name, instance):
                    targets[instance.name, None] = True
                elif id in (None, instance.id):
                    targets[instance.name, instance.id] = True
    return [_Place(has_entry, partial(set_mark, *target)) for target, has_entry in targets.items()]


def _raise_reason(errors: list[EtcdError]) -> None:
    """A store without v2 is no reason while its v3 API responds."""
    reason = next((one for one in errors if not isinstance(one, NoV2Api)), None)
    if isinstance(errors[0], NoV2Api) and isinstance(reason, Unavailable):
        raise click.ClickException(f"{errors[0]}. Its v3 API failed, too: {reason}")
    if reason:
        raise reason


def _is_key(name: str, id: str | None) -> bool:
    """The store would find `web/`, but its mark would match nothing."""
    return {"", ".", ".."}.isdisjoint(name.split("/") if id is None else [*name.split("/"), *id.split("/")])


def _has_entry(etcd: Client, prefix: str, name: str, id: str | None) -> bool:
    """A service may have none at the moment, because the plain formats have no entry for a critical instance."""
    if not _is_key(name, id):
        return False
    try:
        node = etcd.get(key_of(prefix, name, id or "").rstrip("/"), quorum=True)
    except (KeyNotFound, NotADirectory):
        return False
    return node.dir == (id is None)


def _described(name: str, id: str | None) -> str:
    return f"all instances of {name}" if id is None else f"{id} of {name}"


def _unknown(name: str, id: str | None) -> str:
    if id is None:
        return f"there is no service {name!r}"
    return f"the service {name!r} has no instance with the id {id!r}"
