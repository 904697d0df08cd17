"""The settings of the corruption checks, by their names in etcd 3.5 and in later versions."""

import pytest

from etcdpy.server.config.config import Machine, PrintRequested, parse
from etcdpy.server.config.flags import ConfigError


def settings(config):
    checks = config.initial_corrupt_check, config.compact_hash_check
    return *checks, config.corrupt_check_time, config.compact_hash_check_time


@pytest.mark.parametrize(
    ("flags", "expected"),
    [
        ("", (None, False, 60, 60)),
        ("--experimental-initial-corrupt-check --experimental-corrupt-check-time 4h", (True, False, 14400, 60)),
        ("--experimental-initial-corrupt-check=false --corrupt-check-time=0s", (False, False, 0, 60)),
        ("--experimental-compact-hash-check-enabled --experimental-compact-hash-check-time=2s", (None, True, 60, 2)),
        ("--feature-gates=InitialCorruptCheck=true,CompactHashCheck=true", (True, True, 60, 60)),
        ("--feature-gates=InitialCorruptCheck=false,AllAlpha=true --compact-hash-check-time=3s", (False, True, 60, 3)),
        ("--feature-gates=InitialCorruptCheck=true --feature-gates=CompactHashCheck=true", (True, True, 60, 60)),
    ],
)
def test_flags_and_their_printed_file_have_their_effect(flags, expected):
    config = parse(flags.split(), {})
    assert (settings(config), config.warnings) == (expected, ())
    with pytest.raises(PrintRequested) as printed:
        parse([*flags.split(), "--print-config"], {})
    assert settings(parse(["--config-file=a"], {}, Machine(read_file=lambda _: printed.value.text))) == expected


def test_other_gates_give_a_warning():
    config = parse([], {"ETCD_FEATURE_GATES": "LeaseCheckpoint=true, InitialCorruptCheck=true"})
    assert config.initial_corrupt_check
    assert "LeaseCheckpoint is ignored" in config.warnings[0]


@pytest.mark.parametrize("gate", ["InitialCorruptCheck", "CompactHashCheck=yes"])
def test_a_malformed_gate_is_refused(gate):
    with pytest.raises(ConfigError, match=f'feature-gates: "{gate}" does not have the form'):
        parse([f"--feature-gates={gate}"], {})
