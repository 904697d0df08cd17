"""`etcdpyctl registrar`: registers the containers of a Docker daemon. It takes the command lines of registrator."""

from __future__ import annotations

import asyncio
import logging
import os
import re
import socket
from functools import partial
from typing import Any, Final, NamedTuple
from urllib.parse import unquote

import click

from etcdpy.base.golang.flags import FlagError, HelpRequested, flags_first, parse_flags
from etcdpy.cli.clients import async_client_of
from etcdpy.cli.connecting import connects
from etcdpy.cli.daemon_output import start_logging
from etcdpy.cli.etcdctl.command import Flag, take_flags
from etcdpy.cli.etcdctl.connection import Target
from etcdpy.cli.flags import in_spelling_of_click
from etcdpy.cli.service.flags import domain, formats
from etcdpy.cli.serving import metrics_listen, monitored, until_stopped
from etcdpy.client import NoV2Api
from etcdpy.registry.containers.daemon import StaleSocket
from etcdpy.registry.containers.entries import Layout
from etcdpy.registry.containers.registrar import UNREACHABLE, Registrar
from etcdpy.registry.containers.services import Rules
from etcdpy.registry.containers.settings import attribute_name, looks_secret
from etcdpy.registry.formats import Format, Formats, default_prefix, skydns_directory
from etcdpy.registry.monitoring import Listen
from etcdpy.registry.v3.layouts import v3_settings

log = logging.getLogger(__name__)

DOCKER: Final = "unix:///var/run/docker.sock"
DEFAULT_PORT: Final = 2379
WHOLE: Final = click.IntRange(0)


class Registry(NamedTuple):
    """The place of the entries."""

    hosts: tuple[str, ...]
    """`HOST:PORT` for each member. If there is none, the command uses the same cluster as the others do."""
    prefix: str
    format: Format | None
    """That of the v2 entries, if there are any."""
    v3_formats: frozenset[Format] = frozenset()


def read_uri(uri: str, format: str | None) -> Registry:
    """Reads registrator's URIs. Raises ValueError."""
    scheme, _, rest = uri.partition("://")
    hosts, _, path = rest.partition("/")
    place = unquote(path).strip("/")
    kind, v3 = Formats.parse(format or (Format.SKYDNS if scheme == "skydns2" else Format.REGISTRATOR))
    if scheme == "skydns2":
        if not place:
            raise ValueError(f"{uri!r} has no domain: expected skydns2://HOST:PORT/DOMAIN")
        if kind not in (None, Format.SKYDNS):
            raise ValueError(f"--format {kind} needs an etcd:// URI, because SkyDNS can't read it")
        prefix = skydns_directory(place)
    elif scheme == "etcd":
        prefix = f"/{place}" if place or kind is Format.REGISTRATOR else default_prefix(kind)
    else:
        raise ValueError(f"{uri!r}: expected etcd://HOST:PORT/PREFIX or skydns2://HOST:PORT/DOMAIN")
    with_ports = (host if re.search(r":\d+$", host) else f"{host}:{DEFAULT_PORT}" for host in hosts.split(",") if host)
    return Registry(tuple(with_ports), prefix, kind, v3)


class RegistratorCommand(click.Command):
    """Reads flags as Go programs do: with one dash or two, and `-internal=true`. The URI names the cluster, as
    `--endpoints` does for other commands."""

    def parse_args(self, context: click.Context, args: list[str]) -> list[str]:
        options = [option for option in self.params if isinstance(option, click.Option)]
        names = {name.lstrip("-"): name for option in options for name in option.opts}
        flags = {name.lstrip("-"): option.type.name == "boolean" for option in options for name in option.opts}
        known, others = take_flags([Flag((name,), bool if flags[name] else str, "") for name in flags], args)
        try:
            given, rest = parse_flags(flags, [*known, *flags_first(flags, others)])
        except HelpRequested:
            return super().parse_args(context, ["--help"])
        except FlagError as error:
            raise click.UsageError(str(error), context) from None
        words = in_spelling_of_click(self, [f"{names[name]}={text}" for name, text in given])
        return super().parse_args(context, [*words, "--", *rest])

    def invoke(self, context: click.Context) -> Any:
        values = context.params
        uri, format = values.pop("uri"), values.pop("format")
        if values["label_tags"] and (
            Formats.parse(format or Format.JSON).v2 is not Format.JSON or uri.startswith("skydns2:")
        ):
            raise click.UsageError("--label-tags needs --format json, because the other formats have no tags", context)
        try:
            values["registry"] = registry = read_uri(uri, format or (Format.JSON if values["label_tags"] else None))
        except ValueError as error:
            raise click.UsageError(str(error), context) from None
        values["flag_endpoints"] = values["flag_endpoints"] or ",".join(registry.hosts) or None
        return super().invoke(context)


def _plain_text(_: click.Context, __: click.Parameter, tags: str) -> str:
    if "{{" in tags:
        raise click.BadParameter(f"{tags!r} is a Go template. Only plain text is supported, such as 'east,production'.")
    return tags


@click.command(cls=RegistratorCommand)
@click.argument("uri", metavar="etcd://HOST:PORT[,HOST:PORT…]/PREFIX")
@click.option(
    "--ip", default="", metavar="ADDRESS", help="This host's address. By default, the one that other hosts can reach."
)
@click.option("--internal", type=bool, default=False, help="Register the containers' own addresses and exposed ports.")
@click.option("--explicit", type=bool, default=False, help="Register only containers with a SERVICE_NAME.")
@click.option("--useIpFromLabel", "label", default="", metavar="LABEL", help="The label with a container's address.")
@click.option("--tags", default="", callback=_plain_text, help="More tags for all services, separated by commas.")
@click.option(
    "--label-tags",
    multiple=True,
    metavar="PREFIX",
    help="Turn the labels PREFIX.* into tags, such as those for traefik (repeatable). Implies --format json.",
)
@click.option(
    "--publish-attribute",
    "published",
    multiple=True,
    metavar="NAME",
    help="Show this attribute from environment variables, such as region, in DNS and the catalog (repeatable).",
)
@click.option("--keep-on-exit", type=bool, default=False, help="On exit, keep entries until their TTL expires.")
@formats(Format.REGISTRATOR, is_implied=True)
@domain
@click.option("--ttl", type=WHOLE, default=60, show_default=True, help="TTL in seconds. 0: entries don't expire.")
@click.option("--ttl-refresh", type=WHOLE, help="Seconds between refreshes. Default: a third of the TTL.")
@click.option("--resync", type=WHOLE, default=0, help="Seconds between full resynchronizations.")
@click.option("--cleanup", type=bool, expose_value=False, help="Always on: remove the entries of exited containers.")
@click.option(
    "--deregister",
    type=click.Choice(["always", "on-success"]),
    default="always",
    show_default=True,
    help="With on-success, the entry of a container that failed stays until its TTL expires.",
)
@click.option(
    "--retry-attempts",
    type=click.IntRange(-1),
    metavar="N",
    default=0,
    help="Connection retries at startup. -1: no limit.",
)
@click.option("--retry-interval", type=click.IntRange(1), metavar="MS", default=2000, help="Time between attempts.")
@metrics_listen
@partial(connects, serves=True)
def registrar(
    target: Target,
    registry: Registry,
    ip: str,
    internal: bool,
    explicit: bool,
    label: str,
    tags: str,
    ttl: int,
    ttl_refresh: int | None,
    resync: int,
    deregister: str,
    retry_attempts: int,
    retry_interval: int,
    label_tags: tuple[str, ...],
    published: tuple[str, ...],
    keep_on_exit: bool,
    domain: str | None,
    metrics_listen: Listen | None,
) -> None:
    """Register the containers of a Docker daemon for service discovery.

    This command replaces registrator: it takes the same flags and URIs, also skydns2://HOST:PORT/DOMAIN. DOCKER_HOST
    names the daemon. With a CA or a certificate, the connections to the cluster use HTTPS.
    """
    if ttl_refresh is not None and not (0 < ttl_refresh < ttl or ttl == ttl_refresh == 0):
        raise click.UsageError(f"-ttl-refresh {ttl_refresh} must be between 0 and -ttl {ttl}")
    if target.ca or target.cert:
        target = target._replace(endpoints=tuple(url.replace("http://", "https://") for url in target.endpoints))
    attributes = frozenset(map(attribute_name, published))
    prefixes = tuple(prefix.removesuffix("*").removesuffix(".") for prefix in label_tags)
    rules = Rules(socket.gethostname(), ip, bool(ip), internal, explicit, tags, label, attributes, prefixes)
    v3 = v3_settings(Formats(registry.format, registry.v3_formats), registry.prefix, domain, ttl, ttl_refresh)
    layout = Layout(registry.prefix, registry.format or Format.REGISTRATOR, ttl or None, ttl_refresh, v3)
    start_logging("%(asctime)s %(message)s", logging.INFO)
    for name in filter(looks_secret, sorted(attributes)):
        log.warning("--publish-attribute %s has no effect: the name looks like a secret. Use a label for it.", name)

    async def follow(registrar: Registrar) -> None:
        docker = os.environ.get("DOCKER_HOST") or DOCKER
        try:
            await registrar.run(docker, resync=resync, attempts=retry_attempts, pause=retry_interval / 1000)
        except asyncio.CancelledError:
            log.info("stopping")
            raise

    async def run() -> None:
        async with async_client_of(target) as etcd:
            registrar = Registrar(etcd, rules, layout, leaves_failed=deregister == "on-success")
            async with monitored(metrics_listen, registrar.metrics, registrar.why_not_ready):
                end = registrar.leave if keep_on_exit else registrar.close
                try:
                    await until_stopped(follow(registrar))
                except Exception:
                    end = registrar.leave  # the containers may still run
                    raise
                finally:
                    await end()

    try:
        asyncio.run(run())
    except NoV2Api as error:
        raise click.ClickException(f"{error}. With only --format coredns or grpc, the registrar needs none.") from None
    except (StaleSocket, *UNREACHABLE) as error:
        raise click.ClickException(str(error)) from None
