"""`etcdpyctl service register` and `deregister`."""

from __future__ import annotations

import time

import click

from etcdpy.cli.clients import client_of
from etcdpy.cli.connecting import connects
from etcdpy.cli.etcdctl.connection import Target
from etcdpy.cli.service.flags import Place, describes_entry, one_prefix, read_place
from etcdpy.cli.service.output import address_of
from etcdpy.client import KeyNotFound, PermissionDenied
from etcdpy.registry import Instance
from etcdpy.registry.formats import DEFAULT_PREFIXES, V2_FORMATS, Format, checked_part, default_prefix, key_of, write
from etcdpy.registry.restricted import restricted_key


@click.command()
@click.argument("name")
@click.argument("place", metavar="ADDRESS:PORT", type=read_place)
@describes_entry
@click.option(
    "--format",
    type=click.Choice([one.value for one in V2_FORMATS]),
    default=Format.JSON.value,
    show_default=True,
    help="The format of the entry. 'registrator' and 'skydns' are for programs that read these formats.",
)
@connects
def register(
    target: Target, name: str, place: Place, tags: tuple[str, ...], id: str | None, format: str, prefix: str | None
) -> None:
    """Register an external service, such as a database outside the cluster.

    The entry stays until `etcdpyctl service deregister` removes it. No health checks run. For a UDP
    port, write ADDRESS:PORT/udp.
    """
    address, port, protocol = place
    name = checked_part("name", name)
    id = checked_part("id", id or f"{address}:{name}:{port}{':udp' if protocol == 'udp' else ''}")
    instance = Instance(name, id, address, port, protocol, [*tags], host=address, registered=int(time.time()))
    key, value = key_of(prefix or default_prefix(Format(format)), name, id), write(instance, Format(format))
    with client_of(target) as etcd:
        try:
            etcd.set(key, value)
        except PermissionDenied:
            etcd.set(restricted_key(key), value)
    click.echo(f"Registered {address_of(instance)} as {name} with the id {id}")


@click.command()
@click.argument("name")
@click.argument("id")
@one_prefix
@connects
def deregister(target: Target, name: str, id: str, prefix: str | None) -> None:
    """Remove the entry with the id ID from the service NAME."""
    prefixes = (prefix,) if prefix else DEFAULT_PREFIXES
    keys = [key_of(one, name, id) for one in prefixes]
    keys += [restricted_key(key) for key in keys]
    removed, refusals = [], []
    with client_of(target) as etcd:
        for key in keys:
            try:
                removed.append(etcd.delete(key).previous)
            except KeyNotFound:
                continue
            except PermissionDenied as refusal:
                refusals.append(refusal)
    if len(refusals) == len(keys):
        raise refusals[0]
    if not removed:
        raise click.ClickException(f"the service {name!r} has no instance with the id {id!r}")
    click.echo(f"Removed {id} from {name}")
    if any(node and node.ttl is not None for node in removed):
        click.echo("The entry had a TTL. If its program still runs, it registers itself again.", err=True)
