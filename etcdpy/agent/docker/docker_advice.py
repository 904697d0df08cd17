"""What Docker's DNS settings should be, and what is wrong with the present ones.

`dns` and `dns-search` in `daemon.json` *replace* what containers get from their host. So the advice repeats the host's
servers and search domains after the agent's. A container then finds `wiki` as before, also while the agent is down."""

from __future__ import annotations

import json
from collections.abc import Collection
from contextlib import suppress
from ipaddress import ip_address
from typing import Final, NamedTuple, Self

from etcdpy.registry.dns import upstreams
from etcdpy.registry.dns.address import PORT, Address
from etcdpy.registry.formats import DOMAIN

DAEMON_JSON: Final = "/etc/docker/daemon.json"
MOST_SERVERS: Final = 3
"""Resolvers ignore further ones."""
DOCKERS_OWN: Final = "127.0.0.11"
"""On a network of its own, a container knows only this server, which asks those of `daemon.json` in turn."""

UNDO: Final = (
    f'If Docker asks this agent, take its address out of "dns" and {DOMAIN} out of "dns-search" in {DAEMON_JSON}, and'
    " restart Docker."
)


class Resolver(NamedTuple):
    """The settings in a `resolv.conf`."""

    servers: tuple[str, ...] = ()
    search: tuple[str, ...] = ()

    @classmethod
    def parse(cls, text: str) -> Self:
        lines = [line.replace(";", "#").partition("#")[0].split() for line in text.splitlines()]
        last = next((words[1:] for words in reversed(lines) if words[:1] in (["search"], ["domain"])), [])
        servers = tuple(server.host for server in upstreams.name_servers_in(text))
        return cls(servers, tuple(domain.rstrip(".") for domain in last if domain != "."))

    @property
    def has_domain(self) -> bool:
        return DOMAIN in self.search

    def fallbacks(self, agent: Collection[str]) -> tuple[str, ...]:
        """The servers that a container can ask instead of the agent, which has these addresses."""
        return tuple(one for one in self.servers if one not in agent and _leaves_container(one))


def _leaves_container(host: str) -> bool:
    return not (ip_address(host).is_loopback or ip_address(host).is_unspecified or "%" in host)


def is_usable(dns: Address) -> bool:
    return dns.port == PORT and _leaves_container(dns.host)


def resolver_of_host(agent: Collection[str]) -> Resolver:
    """What containers get without any settings. Like Docker, it looks behind a resolver on the host's loopback."""
    files = []
    for path in (upstreams.RESOLV_CONF, upstreams.RESOLVED, upstreams.NETWORK_MANAGER):
        with suppress(OSError):
            files.append(Resolver.parse(path.read_text(errors="replace")))
    servers = next(filter(None, (file.fallbacks(agent) for file in files)), ())
    return Resolver(servers, files[0].search if files else ())


def settings_for(dns: Address, host: Resolver) -> dict[str, list[str]]:
    return {"dns": [dns.host, *host.servers][:MOST_SERVERS], "dns-search": [*dict.fromkeys((DOMAIN, *host.search))]}


def advice(dns: Address, host: Resolver) -> str:
    """`dns` is where containers would ask the agent."""
    if not is_usable(dns):
        return f"Docker's {_why_unusable(dns)}."
    fields = ",\n".join(f'  "{name}": {json.dumps(values)}' for name, values in settings_for(dns, host).items())
    text = f"Container names need these lines in {DAEMON_JSON}. If they are missing, add them and restart Docker:"
    return f"{text}\n{{\n{fields}\n}}" + ("" if host.servers else f"\nAlso {_ADD_FALLBACK}.")


_ADD_FALLBACK: Final = 'add a DNS server of your network at the end of "dns", for the time in which the agent is down'


def _why_unusable(dns: Address) -> str:
    return (
        f"containers can't ask the agent at {dns}: they use only port {PORT}, and have a loopback of their own. Leave"
        f" out --dns-listen, or let their resolver forward {DOMAIN} there"
    )


def problem(
    dns: Address,
    agent: Collection[str],
    host: Resolver,
    seen: Resolver | None,
    *,
    was_asked: bool,
    bridge_error: str = "",
) -> str:
    """A note for `status`, or "". `agent` has all its addresses, and `seen` is what a running container has got.
    `bridge_error` says why the agent can't listen on Docker's bridge, where the usual settings point."""
    if not is_usable(dns):
        return "" if was_asked else _why_unusable(dns)
    cure = f"put {json.dumps(settings_for(dns, host))} into {DAEMON_JSON}"
    cure += ", and restart Docker" if host.servers else f", {_ADD_FALLBACK}, and restart Docker"
    fault = _fault_in(seen, agent, host) if seen else ""
    if bridge_error and (fault or not was_asked):
        return f"can't listen on {bridge_error}. Free that port. Otherwise, {cure}"
    if fault:
        return f"{fault}: {cure}"
    if was_asked or seen is None:  # without a container, nothing suggests a fault
        return ""
    check = f"let the firewall accept UDP and TCP from Docker's networks to {dns}"
    if DOCKERS_OWN in seen.servers:
        check += ", and check that this is Docker's first DNS server"
    return f"no query of a container has ever arrived: that is normal while they are idle. If lookups fail, {check}"


def _fault_in(seen: Resolver, agent: Collection[str], host: Resolver) -> str:
    first = next(iter(seen.servers), "")
    if not seen.has_domain or first not in (*agent, DOCKERS_OWN):
        return "Docker isn't set up to ask the agent"
    if first != DOCKERS_OWN and not seen.fallbacks(agent):
        return "containers resolve nothing while the agent is down"
    missing = [domain for domain in host.search if domain not in seen.search]
    return f"containers lack the host's search domain {missing[0]}" if missing else ""
