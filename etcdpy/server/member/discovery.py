"""`--discovery-token`: the members of a new cluster find each other in another v3 store (etcd 3.7, api/v3discovery).

Each member puts a key with its name and its peer URLs. The oldest keys are the cluster, up to the size that the
operator has put there.
"""

from __future__ import annotations

import dataclasses
import logging
import posixpath
import re
import ssl
import time
from operator import attrgetter
from typing import Final

from cluster.members.membership import compute_member_id
from etcdpy.base.moved import logger_name
from etcdpy.base.protocol.methods import RANGE
from etcdpy.client.errors import EtcdError, Unavailable, UnknownOutcome
from etcdpy.client.v3 import Client
from etcdpy.client.v3.session import Request
from etcdpy.client.v3.values import Items
from etcdpy.server.config.config import Config
from etcdpy.server.config.flag_values import initial_cluster
from etcdpy.server.config.flags import ConfigError

log = logging.getLogger(logger_name(__name__))

REGISTRY: Final = "/_etcd/registry"
FIRST_BACKOFF_SECONDS: Final = 0.25
LONGEST_BACKOFF_SECONDS: Final = 8.0
DEFAULT_TIMEOUT_SECONDS: Final = 5.0


class DiscoveryFailed(Exception):
    """A retry would not help."""

    def __str__(self) -> str:
        return f"discovery: {self.args[0]}"


def discover(config: Config) -> Config:
    """Returns the configuration with the initial cluster. It waits for the store and for the other members without a
    timeout. Raises DiscoveryFailed and ConfigError."""
    backoff = FIRST_BACKOFF_SECONDS
    while True:
        try:
            with _client(config) as store:
                return _with_members(config, _Registration(config, store).complete())
        except (Unavailable, UnknownOutcome) as failure:
            log.warning("retry connecting to discovery service", extra={"fields": {"reason": str(failure)}})
        except EtcdError as refusal:
            raise DiscoveryFailed(f"the store has refused a request: {refusal}") from None
        time.sleep(backoff)
        backoff = min(2 * backoff, LONGEST_BACKOFF_SECONDS)


def _client(config: Config) -> Client:
    user, password = config.discovery_user, config.discovery_password
    if not password:
        user, _, password = user.partition(":")
    has_tls_flag = config.discovery_cacert or config.discovery_cert or config.discovery_insecure_skip_tls_verify
    scheme = "http" if config.discovery_insecure_transport and not has_tls_flag else "https"
    try:
        client = Client(
            [one if re.match(r"\w+://|unixs?:", one) else f"{scheme}://{one}" for one in config.discovery_endpoints],
            ca=config.discovery_cacert,
            cert=config.discovery_cert,
            key=config.discovery_key,
            username=user or None,
            password=password or None,
            timeout=config.discovery_dial_timeout + config.discovery_request_timeout or DEFAULT_TIMEOUT_SECONDS,
            discover=False,
        )
    except ValueError as error:
        raise ConfigError(f"cannot use --discovery-endpoints: {error}") from None
    if client.tls is not None and config.discovery_insecure_skip_tls_verify:
        client.tls.check_hostname, client.tls.verify_mode = False, ssl.CERT_NONE
    return client


class _Registration:
    def __init__(self, config: Config, store: Client) -> None:
        self._config = config
        self._store = store
        top = posixpath.normpath(f"{REGISTRY}/{config.discovery_token}")
        urls = list(map(str, config.initial_advertise_peer_urls))
        self._size_key, self._prefix = f"{top}/_config/size", f"{top}/members"
        self._key = f"{self._prefix}/{compute_member_id(urls, config.discovery_token):x}"
        self._value = ",".join(f"{config.name}={url}" for url in urls)

    def complete(self) -> list[str]:
        """Returns `NAME=URL` for each member. It is idempotent, also across a restart."""
        size = self._size()
        self._founders(size)
        self._store.put(self._key, self._value)
        while len(found := self._founders(size)) < size:
            log.info("waiting for peers from discovery service", extra={"fields": {"found": len(found), "size": size}})
            self._wait_for_change(found.revision)
        return [item.text for item in found]

    def _size(self) -> int:
        item = self._store.get(self._size_key)
        if item is None:
            raise DiscoveryFailed(f"size key not found: put the number of members into {self._size_key}")
        if not re.fullmatch(r"\+?0{0,9}[1-9][0-9]{0,8}", item.text.strip()):
            raise DiscoveryFailed(f"size key is bad: {self._size_key} is {item.text[:50]!r}, not a positive number")
        return int(item.text)

    def _founders(self, size: int) -> Items:
        listed = self._store.get_prefix(self._prefix)
        first = sorted((item for item in listed if b"=" in item.value), key=attrgetter("create_revision"))[:size]
        if len(first) == size and all(item.key != self._key for item in first):
            raise DiscoveryFailed(f"cluster is full: {self._prefix} has {size} other members")
        return Items(first, listed.revision)

    def _wait_for_change(self, revision: int) -> None:
        store, config = self._store, self._config
        idle_seconds = config.discovery_keepalive_time or None
        with store.watch(self._prefix, prefix=True, after=revision, timeout=idle_seconds) as changes:
            while True:
                try:
                    next(changes)
                    return
                except TimeoutError:
                    probe = Request(RANGE, {"key": self._size_key.encode()})
                    store.run(store.session.ask(probe, config.discovery_keepalive_timeout or None))


def _with_members(config: Config, entries: list[str]) -> Config:
    """As in etcd, the ids of the members follow from the discovery token."""
    text = ",".join(entries)
    try:
        members = initial_cluster(text)
    except ValueError as error:
        raise DiscoveryFailed(f"invalid peer URL: {error}") from None
    if len(members) != len(entries) or config.name not in members:
        raise DiscoveryFailed(f"each member needs its own --name and peer URLs, but the store has {text}")
    log.info("found all needed peers from discovery service", extra={"fields": {"cluster": text}})
    return dataclasses.replace(config, initial_cluster=members, initial_cluster_token=config.discovery_token)
