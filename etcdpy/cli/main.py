"""The command `etcdpyctl`. It has all commands of `etcdctl` (see `etcdctl/`) and some more, written with click.

If it is started with the name `etcdctl`, it has only the commands of that program. To start quickly, it imports the
module of a command only when the command runs.
"""

from __future__ import annotations

import io
import os
import sys
from contextlib import suppress
from pathlib import Path
from typing import Final

from etcdpy import __version__
from etcdpy.cli.etcdctl import program
from etcdpy.cli.etcdctl.command import read_options
from etcdpy.golang.flags import FlagError, HelpRequested

INVALID_COMMAND_LINE: Final = 2
MORE_COMMANDS: Final = {
    "dev": "run a cluster on this machine",
    "tree": "show a directory and everything in it",
    "top": "show the members with their request rates and latencies",
    "export": "write keys to a file, one JSON object per line",
    "import": "write the keys from an exported file to the cluster",
    "mirror": "copy a live cluster to another one, and follow its changes",
    "lock": "run a command while holding a lock",
    "dns": "answer DNS queries with the registered services",
    "catalog": "serve the registered services as Consul's catalog, for Traefik and Prometheus",
    "member rebuild": "rebuild a member whose files are damaged or lost",
    "pki": "create and renew certificates for members and clients",
    "service": "register programs under a name, and find them by it",
    "registrar": "register the containers of a Docker daemon",
    "completion": "print a script that completes commands in a shell",
}
"""The commands in `more.py`, with their summaries."""


def main() -> None:
    _use_utf8()
    name = Path(sys.argv[0]).name
    run = program.main if name.startswith("etcdctl") else run_etcdpyctl
    try:
        code = run(sys.argv[1:], os.environ)
        sys.stdout.flush()
    except OSError as error:
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        if not isinstance(error, BrokenPipeError):  # `etcdpyctl ls / | head` is no error
            print(f"{name}: {error.strerror or error}", file=sys.stderr)
        code = 1
    except ModuleNotFoundError as missing:
        from etcdpy.cli.more import extra_of
        from etcdpy.extras import advice

        command = next((word for word in sys.argv[1:] if word in MORE_COMMANDS), "")
        print(f"Error: {advice('this command', extra_of(command), missing)}", file=sys.stderr)
        code = 1
    sys.exit(code)


def _use_utf8() -> None:
    """Keys and values are UTF-8 in every locale. In another one, this starts Python again in its UTF-8 mode, unless
    the arguments are really in the locale's encoding."""
    if sys.getfilesystemencoding() != "utf-8" and sys.orig_argv[1:2] != ["-Xutf8"]:
        with suppress(UnicodeDecodeError):
            b" ".join(map(os.fsencode, sys.argv)).decode()
            os.execv(sys.executable, [sys.executable, "-Xutf8", *sys.orig_argv[1:]])
    if isinstance(sys.stdout, io.TextIOWrapper) and sys.stdout.encoding != "utf-8":
        sys.stdout.reconfigure(encoding="utf-8", errors="surrogateescape")


def run_etcdpyctl(arguments: list[str], environment: os._Environ[str]) -> int:
    """Returns the exit code."""
    try:
        flags = read_options(program.GLOBAL_FLAGS, arguments, anywhere=False)
    except HelpRequested:
        print(overview())
        return 0
    except FlagError as error:
        print(f"etcdpyctl: {error}. See etcdpyctl --help.", file=sys.stderr)
        return INVALID_COMMAND_LINE
    words = flags.arguments = program.with_help(flags.arguments)
    if flags["version"]:
        print(f"etcdpyctl, version {__version__}")
        return 0
    if not words:
        print(overview())
        return 0
    if words[0] in MORE_COMMANDS or " ".join(words[:2]) in MORE_COMMANDS:
        from etcdpy.cli.more import commands

        commands.main(words, prog_name="etcdpyctl", obj=flags)
    return program.run(flags, environment, in_checkout=True)


def command_names() -> list[str]:
    """All commands. Those in groups have two words."""
    groups = {
        "pki": ("init", "issue", "renew", "show"),
        "service": ("run", "list", "show", "watch", "register", "deregister", "disable", "enable"),
    }
    return [*program.command_names(), *MORE_COMMANDS, *(f"{one} {name}" for one in groups for name in groups[one])]


def overview() -> str:
    commands = "\n".join(
        f"  {name:<16} {summary}" for name, summary in {**program.summaries(), **MORE_COMMANDS}.items()
    )
    flags = "\n".join(
        f"  --{flag.names[0]:<20} {flag.help}" for flag in program.GLOBAL_FLAGS if "DEPRECATED" not in flag.help
    )
    return (
        "Usage: etcdpyctl [FLAGS] COMMAND [ARGUMENTS]\n\n"
        "Reads and changes keys, and manages the cluster.\n\n"
        f"Commands:\n{commands}\n\nFlags:\n{flags}\n\n"
        "`etcdpyctl COMMAND --help` describes a command. In the directory of `make run`, no flags are necessary."
    )
