"""`etcdpyctl v3 compact`, `alarm` and `status`."""

from __future__ import annotations

import sys
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import click

from etcdpy.base.protocol.kinds import Fields
from etcdpy.cli.clients import v3_client_of
from etcdpy.cli.etcdctl.connection import Target
from etcdpy.cli.member_urls import MemberUrls
from etcdpy.cli.tls_advice import with_tls_advice
from etcdpy.cli.v3.flags import NUMBER, GoCommand, connects_and_prints, describe
from etcdpy.cli.v3.output import FORMATS, Printer, show
from etcdpy.client import EtcdError


@click.command(cls=GoCommand)
@click.argument("revision", type=NUMBER)
@click.option("--physical", is_flag=True, help="Wait until the member has freed the space.")
@partial(connects_and_prints, formats=())
def compact(target: Target, _: Printer, revision: int, physical: bool) -> None:
    """Discard the history before REVISION. `etcdpyctl v3 get KEY -w fields` shows the current revision."""
    with v3_client_of(target) as etcd:
        etcd.call("KV.Compact", revision=revision, physical=physical)
    show([f"compacted revision {revision}"])


alarm = click.Group("alarm")


@alarm.command("list", cls=GoCommand)
@connects_and_prints
def list_alarms(target: Target, printer: Printer) -> None:
    """Print the alarms of all members."""
    with v3_client_of(target) as etcd:
        show(printer.alarms(etcd.call("Maintenance.Alarm")))


@alarm.command(cls=GoCommand)
@connects_and_prints
def disarm(target: Target, printer: Printer) -> None:
    """Disarm all alarms, and print them. Free space first, or the next put raises NOSPACE again."""
    with v3_client_of(target) as etcd:
        response = etcd.call("Maintenance.Alarm")
        for one in response.get("alarms", ()):
            etcd.call("Maintenance.Alarm", action="DEACTIVATE", **one)
    show(printer.alarms(response))


@click.command(cls=GoCommand)
@click.option("--cluster", is_flag=True, help="Ask all members of the cluster, not only the given endpoints.")
@partial(connects_and_prints, formats=[*FORMATS])
def status(target: Target, printer: Printer, cluster: bool) -> None:
    """Print the status of each endpoint, as `etcdctl endpoint status` does.

    The columns are the endpoint, the member's id, its version, dbSize, whether it is the leader or a learner, its Raft
    term, index and applied index, and its errors. `-w table` has headings. If an endpoint fails, the exit code is 1.
    """
    urls = target.endpoints
    if cluster:
        with v3_client_of(target) as etcd:
            members = MemberUrls(target).choose([(member.id, member.client_urls) for member in etcd.members()])
        urls = tuple(url for of_member in members for url in of_member)
    with ThreadPoolExecutor() as threads:
        statuses = [*threads.map(lambda url: _status_of(target, url), urls)]
    show(printer.statuses([(url, one) for url, one in zip(urls, statuses, strict=True) if one]))
    sys.exit(0 if all(statuses) else 1)


def _status_of(target: Target, url: str) -> Fields | None:
    try:
        with v3_client_of(target._replace(endpoints=(url,))) as etcd:
            return etcd.call("Maintenance.Status")
    except EtcdError as error:
        click.echo(with_tls_advice(f"Failed to get the status of endpoint {url} ({describe(error)})"), err=True)
        return None
