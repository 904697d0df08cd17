"""One kind of noise, with everything that a seed chooses."""

from __future__ import annotations

import random
from collections.abc import Mapping, Sequence
from typing import Any, Final, NamedTuple

from .calls import KINDS, Transport

MANNERS: Final = ("burst", "slow-read", "slow-send", "cancel", "vanish")
TOKENS: Final = ("simple", "jwt")
_SIZES: Final = (2, 5, 30, 100, 100)
_CONNECTIONS: Final = (1, 4, 32, 300)
_MOST: Final = {"size": 100, "connections": 1000}


class Draw(NamedTuple):
    rpc: str
    transport: Transport
    manner: str
    size: int
    """In percent of the largest request, or of the most stored data."""
    connections: int
    login: str
    """`off`: the cluster has no authentication. `user`: the noise has a login. `anonymous`: it lacks one."""
    member: str
    """`leader` or `follower`."""
    tls: str = "off"
    link: str = "fast"
    tokens: str = "simple"
    """The members' `--auth-token`."""

    def __str__(self) -> str:
        """The form that `parse` reads."""
        return " ".join(f"{name}={value}" for name, value in self._asdict().items())


def choices(rpc: str) -> dict[str, Sequence[Any]]:
    """The values that a seed chooses from. One that is listed twice is twice as likely."""
    kind = KINDS[rpc]
    logins = ("user", "anonymous") if kind.needs_auth else ("off", "off", "user", "user", "anonymous")
    return {
        "transport": kind.transports,
        "manner": MANNERS,
        "size": _SIZES,
        "connections": _CONNECTIONS,
        "login": ("off",) if rpc.startswith("v2-") else logins,
        "member": ("leader", "leader", "follower"),
        "tls": ("off", "on"),
        "link": ("fast", "fast", "slow"),
        "tokens": TOKENS,
    }


def fitting(fixed: Mapping[str, Any]) -> list[str]:
    """The RPCs that can have these values."""
    return [
        rpc
        for rpc in KINDS
        if fixed.get("rpc", rpc) == rpc
        and all(name in _MOST or fixed.get(name, values[0]) in values for name, values in choices(rpc).items())
    ]


def draw(source: random.Random, fixed: Mapping[str, Any]) -> Draw:
    """Chooses what is not fixed."""
    rpc = source.choice(fitting(fixed))
    return Draw(**{"rpc": rpc, **{name: source.choice(values) for name, values in choices(rpc).items()}, **fixed})


def parse(words: Sequence[str]) -> dict[str, Any]:
    """Reads words such as `rpc=put`. Raises ValueError."""
    fixed: dict[str, Any] = {}
    for name, _, value in (word.partition("=") for word in words):
        if name not in Draw._fields:
            raise ValueError(f"{name!r} is unknown, expected one of {', '.join(Draw._fields)}")
        if name in _MOST:
            if not (value.isdecimal() and 1 <= int(value) <= _MOST[name]):
                raise ValueError(f"{name} is {value!r}, expected 1 to {_MOST[name]}")
            fixed[name] = int(value)
            continue
        known = list(KINDS if name == "rpc" else dict.fromkeys(one for rpc in KINDS for one in choices(rpc)[name]))
        if value not in known:
            raise ValueError(f"{name} is {value!r}, expected one of {', '.join(known)}")
        fixed[name] = value
    if not fitting(fixed):
        raise ValueError(f"no call has {' '.join(words)}")
    return fixed
