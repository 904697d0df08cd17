"""Tells a person who has looked for a key in one API that the other one has it. Scripts cause no extra request."""

from __future__ import annotations

import os
import shlex
import sys
from collections.abc import Sequence
from contextlib import closing, suppress
from typing import Final

from etcdpy.cli.clients import v3_client_of
from etcdpy.cli.etcdctl.command import canonical
from etcdpy.cli.etcdctl.connection import Connection, Target
from etcdpy.client.errors import EtcdError

LOOK_SECONDS: Final = 1.0
WITH_RANGES: Final = {"get": "get", "ls": "get", "rm": "del", "watch": "watch"}
FLAGS_OF_V3: Final = ("--prefix", "--from-key")
WITHOUT_V2: Final = "`etcdpyctl v3 --help` lists the commands for the keys of v3."


def tell_if_v3_has(target: Target, key: str) -> None:
    """For v2, `foo` and `/foo` are one key. For v3 they are two."""
    if not sys.stderr.isatty():
        return
    with suppress(EtcdError), v3_client_of(target._replace(timeout=LOOK_SECONDS)) as etcd:
        for name in dict.fromkeys((key, canonical(key), key.lstrip("/"))):
            if name and etcd.call("KV.Range", key=os.fsencode(name), count_only=True).get("count"):
                _tell("v3 has this key", "v3", "get", name)
                return
            directory = f"{name.rstrip('/')}/" if name else ""
            if etcd.get_prefix(directory, limit=1, keys_only=True):
                _tell("v3 has such keys", "v3", "tree", *filter(None, [directory]))
                return


def tell_if_only_v3_has(target: Target, key: str) -> None:
    if sys.stderr.isatty() and not _in_v2(target, key):
        tell_if_v3_has(target, key)


def tell_if_v2_has(target: Target, key: str) -> None:
    if sys.stderr.isatty() and (found := _in_v2(target, key)):
        _tell(*found, canonical(key))


def advice_if_meant_for_v3(command: str, arguments: Sequence[str]) -> str | None:
    """Suggest the v3 command if a v2 command was given one of v3's flags."""
    flags = [one for one in arguments if one in FLAGS_OF_V3]
    if not flags or command not in WITH_RANGES:
        return None
    advice = f"{flags[0]} is a flag of `etcdpyctl v3 {WITH_RANGES[command]}`. The two APIs have separate keys."
    if sys.stderr.isatty():
        advice += f"\nTry: {shlex.join(['etcdpyctl', 'v3', WITH_RANGES[command], *arguments])}"
    return advice


def _in_v2(target: Target, key: str) -> tuple[str, str] | None:
    """What v2 has, and the command that shows it."""
    with suppress(EtcdError), closing(Connection(target._replace(timeout=LOOK_SECONDS, debug=False), "")) as etcd:
        node = etcd.get(canonical(key)).json()["node"]
        if not node.get("dir"):
            return "v2 has this key", "get"
        if node.get("nodes"):
            return "v2 has such keys", "tree"
    return None


def _tell(fact: str, *words: str) -> None:
    line = shlex.join(["etcdpyctl", *words])
    print(f"The two APIs have separate keys, and {fact}. Try: {line}", file=sys.stderr)
