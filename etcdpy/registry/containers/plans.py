"""The check that a container asks for with the settings `SERVICE_CHECK_…` of registrator's Consul backend."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Callable
from typing import Final, NamedTuple

from etcdpy.base.golang.duration import parse_duration
from etcdpy.registry.checks import Check, make_check
from etcdpy.registry.containers.settings import Settings, is_on
from etcdpy.registry.health import Policy
from etcdpy.registry.instance import CRITICAL, PASSING, Instance

KINDS: Final = ("check_http", "check_https", "check_tcp", "check_grpc")
"""In registrator's order: the first one wins."""
REFUSED: Final = {
    "check_cmd": "is never run; use a HEALTHCHECK",
    "check_script": "is never run; use a HEALTHCHECK",
    "check_ttl": "can't get heartbeats, because the catalog is read-only",
}
SHORTEST_SECONDS: Final = 0.1
LONGEST_SECONDS: Final = 86_400.0


class Plan(NamedTuple):
    check: str
    """As `make_check` takes it."""
    policy: Policy
    method: str = "GET"
    verify: bool = False
    starts_passing: bool = False

    def check_of(self, instance: Instance) -> Check:
        return make_check(self.check, instance, method=self.method, verify=self.verify)


def read_plan(settings: Settings, instance: Instance, warn: Callable[[str], None], *, has_tcp: bool) -> Plan | None:
    """Reads only the settings that have an effect. `has_tcp` is whether the instance's port is the container's for TCP.
    Raises ValueError for a check that can't be run."""
    kind = _kind(settings)
    if kind is None:
        return None
    if kind in REFUSED:
        raise ValueError(f"{settings.key(kind)} {REFUSED[kind]}")
    if not instance.port:
        raise ValueError(f"{settings.key(kind)} needs a port. Start the container with --expose PORT")
    if not has_tcp:
        warn(f"{settings.key(kind)} is ignored for the port {instance.port}/{instance.protocol}: checks need TCP")
        return None
    check, method = _check(settings, kind), _method(settings, kind)
    plan = Plan(check, _policy(settings, warn), method, _verifies(settings, check), _starts_passing(settings, warn))
    plan.check_of(instance)
    return plan


def _kind(settings: Settings) -> str | None:
    """A check that can be run wins over one that can't, and then a check for this port over one for all."""
    runnable = (one for values in (settings.special, settings.general) for one in KINDS if one in values)
    kind = next((one for one in runnable if is_on(settings.get(one))), None)
    return kind or next((one for one in REFUSED if settings.get(one)), None)


def _check(settings: Settings, kind: str) -> str:
    if kind == "check_tcp":
        return "tcp"
    if kind == "check_grpc":
        return "grpcs" if is_on(settings.get("check_grpc_use_tls")) else "grpc"
    path = settings.get(kind).strip()
    if "://" in path.partition("?")[0] or path.startswith("//"):
        raise ValueError(f"{settings.key(kind)} is not a path, such as /health")
    return f"{kind.removeprefix('check_')}:/{path.removeprefix('/')}"


def _method(settings: Settings, kind: str) -> str:
    name = f"{kind}_method"
    method = settings.get(name).strip() if kind in ("check_http", "check_https") else ""
    if not re.fullmatch(r"[A-Za-z-]{0,32}", method):
        raise ValueError(f"{settings.key(name)} {method[:40]!r}: expected a method such as HEAD")
    return method or "GET"


def _verifies(settings: Settings, check: str) -> bool:
    """By default, gRPC verifies the certificate, as in Consul. HTTPS doesn't, as in `service run`."""
    if not check.startswith(("https", "grpcs")):
        return False
    skip = settings.get("check_tls_skip_verify").strip()
    return not is_on(skip) if skip else check == "grpcs"


def _starts_passing(settings: Settings, warn: Callable[[str], None]) -> bool:
    status = settings.get("check_initial_status").strip()
    if status not in ("", PASSING, CRITICAL):
        warn(f"{settings.key('check_initial_status')} {status[:40]!r} is ignored: expected passing or critical")
    return status == PASSING


def _policy(settings: Settings, warn: Callable[[str], None]) -> Policy:
    """As in Consul, one failure makes the instance critical."""
    interval = _bounded(_seconds(settings, "check_interval", warn) or Policy.interval)
    timeout = _bounded(_seconds(settings, "check_timeout", warn) or min(max(interval, Policy.timeout), Policy.interval))
    return Policy(interval, timeout, failures=1, remove_after=_seconds(settings, "check_deregister_after", warn))


def _bounded(seconds: float) -> float:
    return min(max(seconds, SHORTEST_SECONDS), LONGEST_SECONDS)


def _seconds(settings: Settings, name: str, warn: Callable[[str], None]) -> float | None:
    text = settings.get(name).strip()
    with contextlib.suppress(ValueError):
        if (seconds := parse_duration(f"{text}s" if text.isdecimal() else text)) > 0:
            return seconds
    if text:
        warn(f"{settings.key(name)} {text[:40]!r} is ignored: expected a duration such as 15s")
    return None
