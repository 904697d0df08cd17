"""What the `etcdpyctl agent` commands share: the directory flag, error reporting and output."""

from __future__ import annotations

import asyncio
import errno
import shlex
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

import click

from etcdpy.agent.addresses import client_url, parse_address
from etcdpy.agent.directory import Directory, Role, State
from etcdpy.agent.errors import AgentError, Unreachable
from etcdpy.agent.protocol import calls, commands
from etcdpy.agent.trust.roster import parse_name
from etcdpy.agent.trust.tokens import PREFIX
from etcdpy.base import extras
from etcdpy.base.pki.certificates import PkiError
from etcdpy.base.pki.files import PairFiles
from etcdpy.cli.etcdctl.program import AGENT_DIRECTORY
from etcdpy.cli.paths import local_path
from etcdpy.client import EtcdError

FOUNDING_SECONDS: Final = 30.0
STARTING_SECONDS: Final = 10.0


def parsed(parse: Callable[[str], Any]) -> Callable[[click.Context, click.Parameter, str | None], Any]:
    """A bad value is one line, like every other error of the agent. It is not shown if it is a misplaced token."""

    def callback(_: click.Context, option: click.Parameter, text: str | None) -> Any:
        if text is not None and PREFIX in text:
            raise click.ClickException(f"{option.opts[0]} has got a token. Give that with --token")
        try:
            return None if text is None else parse(text)
        except (ValueError, click.BadParameter) as error:
            raise click.ClickException(f"{option.opts[0]} {error}") from None

    return callback


def each_parsed(parse: Callable[[str], Any]) -> Callable[[click.Context, click.Parameter, Sequence[str]], list[Any]]:
    """Like `parsed`, for a repeatable flag."""
    return lambda context, option, texts: [parsed(parse)(context, option, text) for text in texts]


def _directory_at(text: str) -> Directory:
    if sys.platform != "linux":
        raise click.ClickException("the agent needs Linux. On this system, `etcdpyctl dev` runs a cluster")
    return Directory(local_path(text).expanduser().absolute())


directory_option = click.option(
    "--dir",
    "directory",
    default=str(AGENT_DIRECTORY),
    show_default=True,
    metavar="DIRECTORY",
    callback=parsed(_directory_at),
    help="The agent's directory, with its keys and its member's data.",
)
name_option = click.option(
    "--name", callback=parsed(parse_name), help="A unique name for this host.  [default: the hostname]"
)
address_option = click.option(
    "--address",
    metavar="IP",
    callback=parsed(parse_address),
    help="The address that other hosts connect to.  [default: from the route to them, or the default route]",
)
advertise_address_option = click.option(
    "--advertise-address",
    metavar="IP",
    callback=parsed(parse_address),
    help="This host's public address behind NAT. The agent still listens on --address.",
)


def require_server_extra() -> None:
    if missing := extras.missing("server"):
        raise AgentError(extras.advice("a host with a member", "server", ModuleNotFoundError(name=missing[0])))


@contextmanager
def failures() -> Iterator[None]:
    """Shows expected failures as one line, without a traceback."""
    try:
        yield
    except (AgentError, PkiError, ValueError) as error:
        raise click.ClickException(str(error)) from None
    except EtcdError as error:
        raise click.ClickException(f"the cluster has failed: {error}. See `etcdpyctl agent status`") from None
    except PermissionError as error:
        cure = "Run this as root, or give a --dir that is yours"
        raise click.ClickException(f"{error.filename or 'the directory'}: {error.strerror}. {cure}") from None
    except OSError as error:
        text = f"{error.filename}: {error.strerror}" if error.filename else str(error)
        is_full = error.errno in (errno.ENOSPC, errno.EDQUOT)
        raise click.ClickException(f"{text}. Free some space, and try again" if is_full else text) from None


def wait_until_joined(directory: Directory) -> State:
    """`docker run --detach` returns before the agent has entered its cluster, and the next command follows."""
    patience = {None: STARTING_SECONDS, Role.NEW: FOUNDING_SECONDS, Role.FOUNDER: FOUNDING_SECONDS}
    began = time.monotonic()
    while directory.path.exists():
        state = directory.load()
        is_due = time.monotonic() >= began + patience.get(state.role if state else None, 0)
        if is_due and not _is_about_to_be_ready(directory):
            break
        time.sleep(0.1)
    return directory.joined()


def _is_about_to_be_ready(directory: Directory) -> bool:
    """A host writes its key when it joins. If it isn't ready soon after that, `status` must say why."""
    try:
        if not 0 <= time.time() - directory.client.key.stat().st_mtime < STARTING_SECONDS:
            return False
        return not asyncio.run(calls.ask_local(directory.control, commands.GetReadiness())).is_ready
    except (FileNotFoundError, AgentError) as error:
        return isinstance(error, Unreachable)


def columns(rows: Sequence[Sequence[str]]) -> str:
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    return "\n".join("  ".join(map(str.ljust, row, widths)).rstrip() for row in rows)


def exported_variables(state: State, authority: Path, own: PairFiles) -> str:
    endpoints = ",".join(map(client_url, state.endpoints))
    variables = {"ENDPOINTS": endpoints, "CACERT": authority, "CERT": own.certificate, "KEY": own.key}
    return "\n".join(f"export ETCDCTL_{name}={shlex.quote(str(value))}" for name, value in variables.items())
