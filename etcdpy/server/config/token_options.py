"""The value of `--auth-token`: `simple`, or `jwt,sign-method=RS256,pub-key=FILE,priv-key=FILE,ttl=10m`."""

from __future__ import annotations

from typing import Any, Final, NamedTuple

from etcdpy.base.golang.duration import parse_duration
from etcdpy.base.golang.quote import quote
from etcdpy.server.config.flag_values import ETCD_TOKEN_SECONDS, Adjusted, choice

SIGN_METHODS: Final = (*(f"{kind}{bits}" for kind in ("RS", "PS", "ES", "HS") for bits in (256, 384, 512)), "EdDSA")
_KEY_OPTIONS: Final = frozenset(("sign-method", "pub-key", "priv-key"))


class JwtOptions(NamedTuple):
    """The keys are paths, or empty."""

    sign_method: str
    public_key: str
    private_key: str


def token_max_age(value: str) -> Any:
    """The lifetime of a token in seconds. As in etcd, the default for `jwt` is five minutes. 0 means that members
    issue no tokens, and so accept no passwords."""
    kind = value.partition(",")[0]
    if not kind:
        return Adjusted(0.0, "no password is accepted for the v3 API, as in etcd: its users need certificates")
    if choice("simple", "jwt")(kind) == "simple":
        return None
    options, jwt = _options(value), jwt_options(value)
    seconds = max(0.0, parse_duration(options.get("ttl") or "0") or float(ETCD_TOKEN_SECONDS))
    if jwt is None:
        return Adjusted(seconds, f"tokens last {seconds:g} s, but are not JWTs: these need sign-method and a key")
    if unknown := sorted(options.keys() - _KEY_OPTIONS - {"ttl"}):
        return Adjusted(seconds, f"unknown options are ignored: {', '.join(unknown)}")
    return seconds


def jwt_options(value: str) -> JwtOptions | None:
    """None unless the value asks for JWTs with a key. Raises ValueError."""
    options = _options(value) if value.startswith("jwt,") else {}
    if _KEY_OPTIONS.isdisjoint(options):
        return None
    found = JwtOptions(options.get("sign-method", ""), options.get("pub-key", ""), options.get("priv-key", ""))
    if found.sign_method not in SIGN_METHODS:
        raise ValueError(f"sign-method {quote(found.sign_method)} is not one of {', '.join(SIGN_METHODS)}")
    if not found.private_key and found.sign_method.startswith("HS"):
        raise ValueError(f"sign-method {found.sign_method} needs priv-key")
    if not found.private_key and not found.public_key:
        raise ValueError(f"sign-method {found.sign_method} needs priv-key or pub-key")
    return found


def _options(value: str) -> dict[str, str]:
    options: dict[str, str] = {}
    for option in filter(None, value.split(",")[1:]):
        name, equals, text = option.partition("=")
        if not equals or name in options:
            raise ValueError(f"option {quote(name)} must be given once, as {name}=VALUE")
        options[name] = text
    return options
