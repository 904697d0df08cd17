"""Parses `--feature-gates`, for example `InitialCorruptCheck=true,CompactHashCheck=false`."""

from __future__ import annotations

from typing import Any, Final

from etcdpy.base.golang.quote import quote
from etcdpy.server.config.flag_values import Adjusted, boolean, comma_separated

INITIAL_CORRUPT_CHECK: Final = "InitialCorruptCheck"
COMPACT_HASH_CHECK: Final = "CompactHashCheck"

GATE_OF_FLAG: Final = {
    prefix + flag: gate
    for flag, gate in (
        ("initial-corrupt-check", INITIAL_CORRUPT_CHECK),
        ("compact-hash-check-enabled", COMPACT_HASH_CHECK),
    )
    for prefix in ("experimental-", "")
}
"""Before etcd 3.6, the gates were flags."""


def feature_gates(value: str) -> Any:
    """The gates that are given and have an effect. `AllAlpha` is the default of both."""
    given: dict[str, bool] = {}
    for entry in comma_separated(value):
        name, _, setting = entry.partition("=")
        try:
            given[name.strip()] = boolean(setting.strip())
        except ValueError:
            raise ValueError(f"{quote(entry)} does not have the form Name=true or Name=false") from None
    known = INITIAL_CORRUPT_CHECK, COMPACT_HASH_CHECK
    gates = dict.fromkeys(known, given.pop("AllAlpha")) if "AllAlpha" in given else {}
    gates |= {name: given.pop(name) for name in known if name in given}
    warning = f"{', '.join(given)} is ignored: only {' and '.join(known)} have an effect"
    return Adjusted(gates, warning) if given else gates
