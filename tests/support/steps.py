"""Runs work in steps without the scheduler."""

from etcdpy.server.process.scheduler import Share
from etcdpy.server.process.work import Work


def finished(steps):
    """What the steps return."""
    try:
        while True:
            next(steps)
    except StopIteration as end:
        return end.value


def new_work():
    """That of a call on a new connection."""
    return Work(Share())


def use_up_the_budget():
    """All work in this iteration of the event loop must wait for its turn."""
    share = Share()
    share.has_turn()
    share.charge(1.0)


def reserve_response(work, size, then):
    if work.reserve(work.share.memory.for_response(size), size, then):
        then()
