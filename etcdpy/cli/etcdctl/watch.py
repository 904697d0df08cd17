"""`watch` and `exec-watch`. Unlike in etcdctl, they survive lost connections and restarts of members."""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Iterator
from datetime import UTC

from etcdpy.cli.etcdctl.command import Command, Failure, Flag, Options, refuse
from etcdpy.cli.etcdctl.connection import Connection
from etcdpy.cli.etcdctl.output import KEY_FORMATS, print_event, put
from etcdpy.client import Event, Node, Resync
from etcdpy.client.errors import from_body
from etcdpy.client.http import Request
from etcdpy.client.keys import path_of
from etcdpy.client.watching import Watching, read_rest

AFTER = Flag(("after-index",), int, "watch after the given index")


def watch(etcd: Connection, options: Options) -> None:
    key = options.key()
    for event, index in _events(etcd, key, options):
        if event.node.dir:
            continue
        if options["recursive"]:
            put(f"[{event.action}] {event.node.key}")
        previous = None if event.previous is None else _node(event.previous)
        print_event({"action": event.action, "node": _node(event.node), "prevNode": previous}, index, etcd.output)
        if not options["forever"]:
            return


def exec_watch(etcd: Connection, options: Options) -> None:
    """Starts the command for each change, without waiting for its end."""
    arguments = options.arguments
    if len(arguments) < 2:
        refuse("key and command to exec required")
    command = arguments[1:]
    if command[0] == "--":
        command = command[1:]
    if not command:
        refuse("key and command to exec required")
    running: list[subprocess.Popen[bytes]] = []
    for event, _ in _events(etcd, options.key(), options):
        if event.node.dir:
            print(f"Ignored dir {event.node.key} change", file=sys.stderr)
            continue
        running = [process for process in running if process.poll() is None]
        about = {
            "ETCD_WATCH_ACTION": event.action,
            "ETCD_WATCH_MODIFIED_INDEX": str(event.index),
            "ETCD_WATCH_KEY": event.node.key,
            "ETCD_WATCH_VALUE": event.node.value or "",
        }
        try:
            running.append(subprocess.Popen(command, env={**os.environ, **about}))
        except OSError as error:
            raise Failure(1, f"fork/exec {command[0]}: {(error.strerror or '').lower()}") from None
        except ValueError as error:  # a NUL, or a character that the locale lacks
            reason = f"no variable can hold the change of {event.node.key!r}: {error}"
            raise Failure(1, f"fork/exec {command[0]}: {reason}") from None


def _events(etcd: Connection, key: str, options: Options) -> Iterator[tuple[Event, int]]:
    """Yields events, each with the store's index before it. Raises HistoryCleared if the history of the members begins
    after the given index."""
    after = options["after-index"]
    if after:
        _check_history(etcd, key, after)
    index = 0
    watching = Watching(etcd.session, key, recursive=options["recursive"], after=after or None)
    try:
        while True:
            found = etcd.run(watching.next())
            if found.index <= after:  # etcdctl waits for an index that doesn't exist yet
                continue
            if isinstance(found, Resync):
                print(
                    f"Changes before index {found.index} may have been missed: no member keeps them.", file=sys.stderr
                )
            else:
                if watching.stream is not None:
                    index = max(index, watching.stream.answer.store_index)
                yield found, index
                index = found.index
    finally:
        watching.close()


def _check_history(etcd: Connection, key: str, after: int) -> None:
    stream = etcd.run(etcd.session.open(Request("GET", f"{path_of(key)}?wait=true&waitIndex={after + 1}")))
    if stream.answer.status != 200:
        raise from_body(stream.answer.status, etcd.run(read_rest(stream)))
    stream.close()


def _node(node: Node) -> dict[str, object]:
    fields: dict[str, object] = {
        "key": node.key,
        "value": node.value or "",
        "createdIndex": node.created_index,
        "modifiedIndex": node.modified_index,
    }
    if node.expiration is not None:
        fields |= {"expiration": f"{node.expiration.astimezone(UTC):%Y-%m-%dT%H:%M:%S.%fZ}", "ttl": node.ttl}
    return fields


COMMANDS = {
    "watch": Command(
        watch,
        "watch a key for changes",
        "<key>",
        (
            Flag(("forever", "f"), bool, "forever watch a key until CTRL+C"),
            AFTER,
            Flag(("recursive", "r"), bool, "returns all values for key and child keys"),
        ),
        formats=KEY_FORMATS,
    ),
    "exec-watch": Command(
        exec_watch,
        "watch a key for changes and exec an executable",
        "<key> <command> [args...]",
        (AFTER, Flag(("recursive", "r"), bool, "watch all values for key and child keys")),
    ),
}
