"""The connection flags for commands that are written with click."""

from __future__ import annotations

import functools
import logging
import os
from collections.abc import Callable, Sequence
from typing import Any

import click

from etcdpy.cli.etcdctl import program
from etcdpy.cli.etcdctl.command import Options, Seconds, read_options
from etcdpy.cli.flags import CONNECTION_FLAGS, connection_options, parameter_of
from etcdpy.cli.other_api import WITHOUT_V2
from etcdpy.client import EtcdError, NoV2Api


def with_connection_flags(command: Callable[..., None], *, taken: Sequence[str] = ()) -> Callable[..., None]:
    """Adds these flags to a command, which gets them as its first argument, with those from before its name. `taken`
    are names that mean something else for this command."""

    @click.pass_obj
    @functools.wraps(command)
    def run(earlier: Options | None, *args: Any, **values: Any) -> None:
        command(_take_connection_flags(earlier, values), *args, **values)

    run.__click_params__ = connection_options(taken)[::-1]  # type: ignore[attr-defined]
    return run


def _take_connection_flags(earlier: Options | None, values: dict[str, Any]) -> Options:
    given = {name: values.pop(parameter_of(flag)) for name, flag in CONNECTION_FLAGS.items()}
    return (earlier or read_options(program.GLOBAL_FLAGS, [])).replaced(given)


def given_connection_flags() -> list[str]:
    """Those of the running command, as words for another command line. They lack the password, so that one asks."""
    context = click.get_current_context()
    flags, words = _take_connection_flags(context.obj, dict(context.params)), []
    for name, flag in CONNECTION_FLAGS.items():
        value = flags[name].partition(":")[0] if name == "username" else flags[name]
        if value and name not in ("password", "debug"):
            text = f"{value:g}s" if flag.kind is Seconds else value
            words.append(f"--{name}" if flag.kind is bool else f"--{name}={text}")
    return words


def connects(command: Callable[..., None], *, taken: Sequence[str] = (), serves: bool = False) -> Callable[..., None]:
    """The command gets a `Target` as its first argument, from these flags and the `ETCDCTL_*` variables. Errors of the
    cluster are printed as one line. A command that `serves` retries by itself, and begins without waiting for DNS."""

    @functools.wraps(command)
    def run(flags: Options, *args: Any, **values: Any) -> None:
        try:
            target = program.target_of(flags, os.environ, in_checkout=True)
            if not serves:
                target.wait_for_dns()
            command(target, *args, **values)
        except NoV2Api as error:
            raise click.ClickException(f"{error}. {WITHOUT_V2}") from None
        except (EtcdError, ValueError) as error:
            raise click.ClickException(str(error)) from None

    return with_connection_flags(run, taken=taken)


def print_warnings() -> None:
    """Without those of the client: the command itself says when it has lost the store."""
    from etcdpy.cli.daemon_output import start_logging  # short commands need none of its imports

    start_logging("etcdpyctl: %(message)s")
    logging.getLogger("etcdpy.client").setLevel(logging.ERROR)
