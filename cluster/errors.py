"""Errors of requests to the cluster.

After most of them, the result of a write is unknown: it may still be committed. The docstrings name the errors
after which a request has certainly had no effect.
"""

from __future__ import annotations

from typing import Any, TypeVar

E = TypeVar("E", bound=BaseException)


def reduce_error(error: BaseException) -> tuple[Any, ...]:
    """The `__reduce__` of an exception that builds its message from other arguments. By default, `pickle` would call
    the constructor with the message."""
    return _restore_error, (type(error), error.args), vars(error)


def _restore_error(kind: type[E], args: tuple[object, ...]) -> E:
    error = kind.__new__(kind)
    error.args = args
    return error


class ClusterError(Exception):
    """The base class of errors from requests to the cluster.

    Unless a subclass states that the request had no effect, a failed write may still be committed.

    Attributes:
        text: etcd 3.4's message, which the server's clients compare. `str()` omits its `etcdserver:` prefix.
    """

    text = "etcdserver: request cancelled"

    __reduce__ = reduce_error

    def __init__(self, message: str = "") -> None:
        """A `message` replaces the usual one. Celery rebuilds an error from JSON by calling its class with it."""
        if message:
            self.text = f"etcdserver: {message}"
        super().__init__(self.text.removeprefix("etcdserver: "))


class Cancelled(ClusterError):
    """The caller gave up before the request was proposed. It had no effect."""


class Stopped(ClusterError):
    """This member is stopping. The request may or may not take effect."""

    text = "etcdserver: server stopped"


class RequestTimeout(ClusterError):
    """The request did not complete in time. It may still take effect."""

    text = "etcdserver: request timed out"


class RequestTimeoutLeaderFailure(RequestTimeout):
    """The request timed out, and the leader changed while it was pending. It may still take effect."""

    text = "etcdserver: request timed out, possibly due to previous leader failure"


class LeaderChanged(ClusterError):
    """The request was meant for the leader of a specific term, which this member is not. It had no effect."""

    text = "etcdserver: leader changed"


class LeadershipLost(ClusterError):
    """A `leadership()` block was cancelled because this member is no longer the leader."""

    text = "this member no longer leads"


class TooManyRequests(ClusterError):
    """The member is overloaded, and rejected the request before proposing it. It had no effect."""

    text = "etcdserver: too many requests"


class CheckpointFailed(ClusterError):
    """This member could not write its state to its disk. The old files are still there."""

    text = "etcdserver: the snapshot could not be written"

    def __init__(self, reason: str) -> None:
        beginning = f"{self.text.removeprefix('etcdserver: ')}: "
        super().__init__(beginning + reason.removeprefix(beginning))


class NoSpace(ClusterError):
    """This member's disk is full. The request was refused before it was proposed. It had no effect."""

    text = "etcdserver: no space left on device"


class RequestTooLarge(ClusterError):
    """The request exceeds the size limit, and was rejected before it was proposed. It had no effect."""

    text = "etcdserver: request is too large"


class NotEnoughStartedMembers(ClusterError):
    """A membership change was rejected because it would lose the quorum (`--strict-reconfig-check`)."""

    text = "etcdserver: re-configuration failed due to not enough started members"


class Unhealthy(NotEnoughStartedMembers):
    """A membership change was rejected because members are unreachable. It can succeed once they are back."""

    text = "etcdserver: unhealthy cluster"


class NotCapable(ClusterError):
    """The request needs a newer version of the cluster. It was refused before it was proposed, and had no effect."""

    text = "etcdserver: not capable"

    def __init__(self, needed: str, current: str = "") -> None:
        """A single argument is the whole message, as for any `ClusterError`."""
        reason = f"this needs version {needed} on all members, and the cluster still has version {current}"
        super().__init__(f"not capable: {reason}" if current else needed)


class LearnerNotReady(ClusterError):
    """The leader refused a promotion, because the learner is behind or doesn't respond. It had no effect."""

    text = "etcdserver: can only promote a learner member which is in sync with leader"


def text_for_clients(failure: Exception) -> str:
    """What the server says about any failure of a request."""
    return failure.text if isinstance(failure, ClusterError) else str(failure)


def without_frames(error: E) -> E:
    """Call it when a caught exception becomes a value: a result, or an attribute. Its traceback keeps all frames up to
    the event loop, and one of them usually keeps the value. That cycle would hold the whole request in memory."""
    error.__traceback__ = error.__context__ = error.__cause__ = None
    return error
