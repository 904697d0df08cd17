"""Flags of etcd that this server doesn't have."""

from __future__ import annotations

import pytest

from etcdpy.server.config.config import FLAGS, parse
from etcdpy.server.config.foreign_flags import FOREIGN


@pytest.mark.parametrize(
    "flag",
    [
        "--backend-batch-limit 1",
        "--experimental-memory-mlock",
        "--experimental-downgrade-check-time 10m",
        "--initial-election-tick-advance=false",
        "--enable-log-rotation",
        "--log-package-levels etcdmain=DEBUG",
        "--pre-vote",
        "--enable-pprof",
        "--metrics extensive",
        "--discovery-fallback exit",
        "--proxy-failure-wait 5000",
    ],
)
def test_flags_of_etcd_without_effect_give_a_warning(flag: str) -> None:
    config = parse([*flag.split(), "--name", "after"], {})
    assert config.name == "after"
    (warning,) = config.warnings
    assert warning.startswith(flag.partition(" ")[0].partition("=")[0] + " is ignored: ")


def test_harmless_values_of_unsupported_flags_give_no_warning() -> None:
    assert parse(["--proxy", "off", "--discovery=", "--config-file="], {}).warnings == ()


def test_flag_names_are_unique() -> None:
    names = [flag.name for flag in (*FLAGS, *FOREIGN)]
    assert len(names) == len(set(names))
