"""The health of one instance: runs its checks in a thread, and decides from the results."""

from __future__ import annotations

import contextlib
import logging
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass, replace
from queue import Empty, SimpleQueue
from typing import Final, NamedTuple

from etcdpy.client.flow import now
from etcdpy.registry.checks import Check, CheckFailed
from etcdpy.registry.instance import CRITICAL, PASSING, Health, Instance, one_line

log = logging.getLogger(__name__)

FIRST_INTERVAL: Final = 1.0
"""The time in seconds between two checks until the instance is healthy for the first time."""

STOP_SECONDS: Final = 0.2
"""A running command is killed in this time. The other checks may end later."""

REASON_SECONDS: Final = 30.0
"""The minimum time between two updates of a critical instance's reason. Each one is a write that wakes all readers."""

NOT_CHECKED: Final = "waiting for the health check to pass"
LONGEST_MESSAGE: Final = 1000


@dataclass(frozen=True)
class Policy:
    interval: float = 10.0
    """The time in seconds between the beginnings of two checks."""
    timeout: float = 2.0
    """A check that takes longer has failed."""
    passes: int = 1
    """The number of successful checks in a row after which the instance is healthy."""
    failures: int = 3
    """The number of failed checks in a row after which a healthy instance is critical."""
    remove_after: float | None = None
    """After this time in seconds, a critical instance is removed until it is healthy again."""

    def __post_init__(self) -> None:
        for name in ("interval", "timeout", "remove_after"):
            value = getattr(self, name)
            if value is None and name == "remove_after":
                continue
            if not isinstance(value, int | float) or isinstance(value, bool) or not 0 < value < float("inf"):
                raise ValueError(f"{name} {value!r}: expected a number of seconds above 0")
        for name in ("passes", "failures"):
            value = getattr(self, name)
            if type(value) is not int or value < 1:
                raise ValueError(f"{name} {value!r}: expected a whole number above 0")


class Checkup:
    """Decides from the results of the checks. By default, an instance is critical until a check has passed."""

    def __init__(self, policy: Policy, now: float, health: Health = CRITICAL) -> None:
        self.health = health
        self._policy = policy
        self._in_a_row = 0
        """The number of results in a row that speak against the present health."""
        self._critical_since = now
        self._was_healthy = False

    @property
    def interval(self) -> float:
        return self._policy.interval if self._was_healthy else min(FIRST_INTERVAL, self._policy.interval)

    @property
    def removed_at(self) -> float:
        """The time from which on the instance is removed, unless its health changes."""
        if self.health == PASSING or self._policy.remove_after is None:
            return float("inf")
        return self._critical_since + self._policy.remove_after

    def record(self, *, passed: bool, now: float) -> None:
        if passed == (self.health == PASSING):
            self._in_a_row = 0
            self._was_healthy |= passed
            return
        self._in_a_row += 1
        if self._in_a_row < (self._policy.passes if passed else self._policy.failures):
            return
        self._in_a_row = 0
        self.health = PASSING if passed else CRITICAL
        self._was_healthy |= passed
        if not passed:
            self._critical_since = now


class _Failure(NamedTuple):
    reason: str
    """For the registry."""
    message: str
    """For the log."""


class Checking:
    """`instance` has the health after the last check. It is None if the instance has been critical for too long."""

    def __init__(
        self,
        instance: Instance,
        check: Check,
        policy: Policy,
        *,
        passing_for: float = 0.0,
        hint: Callable[[], str] = str,
    ) -> None:
        """With `passing_for`, the instance is passing for so many seconds before its first check. `hint` is called
        after a failed check, and may return advice to append to the reason."""
        self._checkup = Checkup(policy, now(), PASSING if passing_for else CRITICAL)
        self.latest = instance
        """Like `instance`, but never None."""
        self._change_status("" if passing_for else NOT_CHECKED)
        self.instance: Instance | None = self.latest
        self.has_result = bool(passing_for)
        self._failure: _Failure | None = None
        self._hint = hint
        self._logged: Instance | None = self.latest
        self._quiet_checks = policy.failures
        """A program may register before it listens, so its first failures are no cause for a warning."""
        self._check = check
        self._timeout = policy.timeout
        self._checks_at = now() + passing_for if passing_for else 0.0
        self._end: SimpleQueue[None] = SimpleQueue()
        """Contains something after `stop`. A signal handler may do this, so it can't be an Event."""
        self._thread: threading.Thread | None = None

    def run_once(self) -> None:
        """Runs a check if it is time for one."""
        started = now()
        if started >= self._checks_at:
            self._checkup.record(passed=self._passes(started), now=now())
            self._checks_at = started + self._checkup.interval
            self._quiet_checks = max(self._quiet_checks - 1, 0) if self._failure else 0
            self._update_status()
        is_removed = now() >= self._checkup.removed_at
        self.instance = None if is_removed else self.latest
        self.has_result = True

    def _change_status(self, reason: str) -> None:
        health = self._checkup.health
        self.latest = replace(self.latest, health=health, health_reason=reason, health_changed=int(time.time()))
        self._reason_due_at = 0.0

    def _update_status(self) -> None:
        reason = self._failure.reason if self._failure else ""
        if self._checkup.health != self.latest.health:
            self._change_status(reason)
        elif self.latest.health == CRITICAL and reason not in ("", self.latest.health_reason):
            self._update_reason(reason)

    def _update_reason(self, reason: str) -> None:
        if now() < self._reason_due_at:
            return
        if self.latest.health_reason != NOT_CHECKED:
            self._reason_due_at = now() + REASON_SECONDS
        self.latest = replace(self.latest, health_reason=reason)

    def start(self, changed: Callable[[], object]) -> None:
        """Runs the checks in a thread. `changed` is called there when `instance` has changed, and after the first
        result unless `run_once` had it."""
        if self.latest.health == PASSING:
            self._logged = self.latest
        self._log_status()
        name = f"etcdpy checks {self.latest.name}"
        self._thread = threading.Thread(target=self._run, args=(changed,), name=name, daemon=True)
        self._thread.start()

    def cancel(self) -> None:
        """Like `stop`, but doesn't wait for the thread."""
        self._end.put(None)

    def stop(self) -> None:
        self.cancel()
        if self._thread:
            self._thread.join(STOP_SECONDS)

    def _run(self, changed: Callable[[], object]) -> None:
        while True:
            removed_at = self._checkup.removed_at if self.instance else float("inf")
            with contextlib.suppress(Empty):
                self._end.get(timeout=max(min(self._checks_at, removed_at) - now(), 0.0))
                return  # `stop` was called
            before, had_result = self.instance, self.has_result
            self.run_once()
            if self._is_cancelled():
                return
            self._log_status()
            if self.instance != before or not had_result:
                changed()

    def _log_status(self) -> None:
        if self.instance == self._logged or (self.instance and self._quiet_checks):
            return
        self._logged = self.instance
        state = self._checkup.health if self.instance else "removed, because it is critical for too long"
        reason = f": {self._failure.message}" if self._failure and self.instance else ""
        log.warning("%s %s is %s%s", self.latest.name, self.latest.id, state, reason)

    def _is_cancelled(self) -> bool:
        return not self._end.empty()

    def _passes(self, started: float) -> bool:
        try:
            self._check(self._timeout, self._is_cancelled)
            if now() > started + self._timeout:
                raise CheckFailed(f"the check took longer than {self._timeout} s")
        except Exception as error:  # whatever the instance responds, its checks must go on
            if hint := self._hint():
                self._quiet_checks = 0  # the program has started
            failure = _describe(error, hint)
            if failure != self._failure:
                self._failure = failure
                log.info("%s %s failed a check: %s", self.latest.name, self.latest.id, failure.message)
            return False
        self._failure = None
        return True


def _describe(error: Exception, hint: str) -> _Failure:
    reason = error.reason if isinstance(error, CheckFailed) else f"the check failed with {type(error).__name__}"
    advice = f". {hint}" if hint else ""
    return _Failure(one_line(reason + advice), one_line(str(error), LONGEST_MESSAGE) + advice)
