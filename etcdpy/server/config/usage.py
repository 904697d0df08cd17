"""The texts of `--help` and `--version`. They have the same form as etcd's, because scripts read them."""

from __future__ import annotations

import platform
from collections.abc import Iterable
from itertools import groupby

from etcdpy import __version__
from etcdpy.server.config.flags import Flag
from etcdpy.server.etcd_version import ETCD_VERSION

_HEAD = """Usage:

  etcdpy [flags]
    Start a member of a cluster.

  etcdpy --config-file FILE
    The same, with the settings of a file in etcd's YAML format.

  etcdpy --print-config [flags]
    Print the settings as such a file. Each line ends with the source of its value.

  etcdpy --version
    Show the version.

  etcdpy -h | --help
    Show this text.

Each flag can also be set by an environment variable: --data-dir by ETCD_DATA_DIR, for example.
The command line has priority over the environment.
Flags of etcd that have no effect here are accepted with a warning.
"""


def help_text(flags: Iterable[Flag]) -> str:
    """The text of `--help`. Flags of the same section must be next to each other in `flags`."""
    text = _HEAD
    for title, section in groupby(flags, lambda flag: flag.section):
        text += f"\n{title}:\n"
        text += "".join(f"  --{flag.name} '{flag.default}'\n    {flag.help}\n" for flag in section)
    return text


def version_text() -> str:
    """The text of `--version`. Its etcd version is the one whose behaviour this server has."""
    system = f"{platform.system().lower()}/{platform.machine()}"
    return (
        f"etcdpy Version: {__version__}\n"
        f"etcd Version: {ETCD_VERSION}\n"
        f"Python Version: {platform.python_version()}\n"
        f"Python OS/Arch: {system}\n"
    )
