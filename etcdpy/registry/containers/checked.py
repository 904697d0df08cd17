"""The checks that containers ask for with registrator's `SERVICE_CHECK_…`, and the health that follows from them."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from typing import Final, NamedTuple

from etcdpy.golang.duration import parse_duration
from etcdpy.registry.checks import make_check
from etcdpy.registry.containers.settings import Settings
from etcdpy.registry.health import Checking, Policy
from etcdpy.registry.instance import CRITICAL, PASSING, Instance

KINDS: Final = ("http", "https", "tcp")
IGNORED: Final = {
    "script": "script checks are never run",
    "cmd": "script checks are never run",
    "ttl": "TTL checks are not supported",
    "grpc": "gRPC checks are not supported",
}
SHORTEST_SECONDS: Final = 0.1
LONGEST_SECONDS: Final = 86_400.0
FIRST_RESULTS_SECONDS: Final = 10.0


class Plan(NamedTuple):
    check: str
    """As `make_check` takes it."""
    policy: Policy


def read_plan(settings: Settings, instance: Instance, warn: Callable[[str], None]) -> Plan | None:
    """As in Consul, one failure makes the instance critical. Raises ValueError for a check that can't be run."""
    for ignored, reason in IGNORED.items():
        if settings.get(f"check_{ignored}"):
            warn(f"SERVICE_CHECK_{ignored.upper()} is ignored: {reason}")
    asked = (kind for values in (settings.special, settings.general) for kind in KINDS if f"check_{kind}" in values)
    kind = next((one for one in asked if settings.get(f"check_{one}").lower() not in ("", "false", "no", "0")), None)
    if kind is None or instance.protocol != "tcp":
        return None
    path = settings.get(f"check_{kind}").strip()
    if kind != "tcp" and ("://" in path.partition("?")[0] or path.startswith("//")):
        raise ValueError(f"SERVICE_CHECK_{kind.upper()} is not a path, such as /health")
    check = kind if kind == "tcp" else f"{kind}:/{path.removeprefix('/')}"
    make_check(check, instance)
    interval = _seconds(settings, "interval", Policy.interval, warn)
    timeout = _seconds(settings, "timeout", min(max(interval, Policy.timeout), Policy.interval), warn)
    return Plan(check, Policy(interval, timeout, failures=1))


def _seconds(settings: Settings, name: str, default: float, warn: Callable[[str], None]) -> float:
    text = settings.get(f"check_{name}").strip()
    with contextlib.suppress(ValueError):
        if (seconds := parse_duration(f"{text}s" if text.isdecimal() else text)) > 0:
            return min(max(seconds, SHORTEST_SECONDS), LONGEST_SECONDS)
    if text:
        warn(f"SERVICE_CHECK_{name.upper()} {text[:40]!r}: expected a duration such as 15s; using {default:g}s")
    return default


class Checks:
    """Runs the checks of the instances that Docker takes for healthy. `changed` is called after a new result."""

    def __init__(self, changed: Callable[[], None]) -> None:
        self._changed = changed
        self._running: dict[object, Checking] = {}
        self._result = asyncio.Event()

    def apply(self, plans: Mapping[Instance, Plan | None]) -> list[Instance]:
        """Starts and stops checks until there are exactly these. Returns the instances with their health."""
        earlier, self._running = self._running, {}
        found = []
        for instance, plan in plans.items():
            if plan and instance.health == PASSING:
                key = instance.name, instance.address, instance.port, instance.registered, plan
                checking = self._running.get(key) or earlier.pop(key, None) or self._start(instance, plan)
                self._running[key] = checking
                instance = replace(instance, health=checking.instance.health if checking.instance else CRITICAL)
            found.append(instance)
        _cancel(earlier.values())
        return found

    async def first_results(self) -> None:
        """Waits until each check has run once. So a new registrar doesn't make healthy instances critical."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(FIRST_RESULTS_SECONDS):
                while not all(one.has_result for one in self._running.values()):
                    self._result.clear()
                    await self._result.wait()

    def close(self) -> None:
        _cancel(self._running.values())
        self._running = {}

    def _start(self, instance: Instance, plan: Plan) -> Checking:
        def report() -> None:
            with contextlib.suppress(RuntimeError):  # the loop has ended
                loop.call_soon_threadsafe(self._result.set)
                loop.call_soon_threadsafe(self._changed)

        loop = asyncio.get_running_loop()
        checking = Checking(instance, make_check(plan.check, instance), plan.policy)
        checking.start(report)
        return checking


def _cancel(checks: Iterable[Checking]) -> None:
    for one in checks:
        one.cancel()
