"""Entries whose container ended while no registrar was running.

An entry doesn't name its writer. Other programs on the same host use similar ids, and users can choose the ids of
containers. So a registrar notes the key and the address of an entry before it writes it. These claims are in a hidden
key. The next registrar of the same Docker daemon reads them and removes what has ended. The claims also tell a
registrar that a key which it wants belongs to a container of another daemon, and the catalog on which host a
container with its own address runs.

registrator itself leaves no claims. Its entries are recognised by their form."""

from __future__ import annotations

import contextlib
import json
import logging
import re
from collections.abc import Callable, Collection
from typing import Final, TypeAlias

from etcdpy.client import AsyncClient, CompareFailed, KeyNotFound, Node, NotADirectory, PermissionDenied
from etcdpy.registry.formats import Format, read, write
from etcdpy.registry.instance import Instance
from etcdpy.registry.reading import read_files

log = logging.getLogger(__name__)

DIRECTORY: Final = "_registrars"
"""The store hides keys that begin with `_` from lists and watches."""

HOST: Final = "host"
"""With `-internal`, the claims have the address of the host under this name."""

Claims: TypeAlias = dict[str, str]
"""For each key of an entry the address and the port in it. Other names than these, `HOST` and those of
`notes.py` are witnesses: they stand for running containers, by which a daemon recognises its claims under an earlier
name."""

Spares: TypeAlias = Callable[[str], bool]
"""Whether an entry with this address and port must stay, because its container may still run."""


def claims_key(prefix: str, daemon: str) -> str:
    return f"{prefix.rstrip('/')}/{DIRECTORY}/{daemon}"


def claims_in(value: str | None) -> Claims:
    try:
        claims = json.loads(value or "{}")
    except (ValueError, RecursionError):
        return {}
    return claims if isinstance(claims, dict) else {}


async def read_claims(etcd: AsyncClient, prefix: str) -> dict[str, Claims]:
    """The claims of all registrars, by their keys."""
    return (await read_claims_and_index(etcd, prefix))[0]


async def read_claims_and_index(etcd: AsyncClient, prefix: str) -> tuple[dict[str, Claims], int]:
    """With the store's index at that time, if there are any."""
    try:
        directory = await etcd.get(claims_key(prefix, ""), recursive=True, quorum=True)
    except KeyNotFound:
        return {}, 0
    return {node.key: claims_in(node.value) for node in directory.files()}, directory.index


async def remove_claimed(etcd: AsyncClient, key: str, wanted: Collection[str]) -> None:
    """Removes the entries that these claims name, unless somebody has changed them or taken them over."""
    try:
        node = await etcd.get(key, quorum=True)
    except KeyNotFound:
        return
    claims = claims_in(node.value)
    for claimed in claims.keys() - wanted:
        await remove_entry(etcd, claimed, claims[claimed], node.index)


async def remove_entry(etcd: AsyncClient, key: str, place: str, index: int) -> None:
    """Removes one claimed entry, if it still has this address and port. One that was created after the claims were
    read, at this index of the store, is a successor's."""
    with contextlib.suppress(KeyNotFound, NotADirectory, PermissionDenied, ValueError):
        node = await etcd.get(key, quorum=True) if key.startswith("/") else None
        if node and place_in(node) == place and node.created_index <= index:
            await _remove(etcd, node)


def place_in(node: Node) -> str | None:
    """The address and the port of an entry, as claims have them."""
    found = _instance(node)
    return write(found, Format.REGISTRATOR) if found else None


async def remove_registrators(
    etcd: AsyncClient, prefix: str, host: str, wanted: Collection[str], spares: Spares = lambda _: False
) -> None:
    """Removes what registrator has written on this host and never removed. These entries have no TTL."""
    try:
        services = await etcd.run(read_files(etcd.session, prefix))
    except KeyNotFound:
        return
    except PermissionDenied:
        log.warning("entries that registrator has left stay, because this user can't read %s", prefix)
        return
    found = {node.key for node in services.nodes if node.key not in wanted and _is_registrators(node, host)}
    if found:
        for key in found.difference(*(await read_claims(etcd, prefix)).values()):  # hosts may have the same name
            with contextlib.suppress(KeyNotFound):
                node = await etcd.get(key, quorum=True)  # the list has no TTLs and no indexes
                if node.ttl is None and node.modified_index <= services.index and not spares(place_in(node) or ""):
                    await _remove(etcd, node)


async def _remove(etcd: AsyncClient, node: Node) -> None:
    try:
        await etcd.compare_and_delete(node.key, previous_index=node.modified_index)
    except (CompareFailed, KeyNotFound):
        return
    log.info("%s: removed, because an earlier registrar has left it", node.key)


def _instance(node: Node) -> Instance | None:
    return read("", node.key.rpartition("/")[2], node.value or "")


def _is_registrators(node: Node, host: str) -> bool:
    found = _instance(node)
    return (
        found is not None
        and re.fullmatch(rf"{re.escape(host)}:[a-zA-Z0-9][\w.-]*:\d+(:udp)?", found.id) is not None
        and node.value in (write(found, Format.REGISTRATOR), write(found, Format.SKYDNS))
    )
