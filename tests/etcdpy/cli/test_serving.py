"""The registry's programs free the reference cycles that their libraries leave."""

import asyncio
import gc
import weakref
from unittest.mock import Mock

from etcdpy.cli.serving import collect_garbage
from tests.etcdpy.server.process.test_garbage import Node, collector  # noqa: F401
from tests.support.waiting import until


def test_a_cycle_that_was_in_use_for_long_is_freed_before_the_process_grows(monkeypatch):
    async def main():
        loader = Mock(completed=asyncio.Event())
        loader.completed.set()
        task = asyncio.create_task(collect_garbage(loader))
        await asyncio.sleep(0)
        connection = Node()
        freed = weakref.ref(connection)
        gc.collect()  # now it is old
        del connection
        await until(lambda: freed() is None, "a collection")
        task.cancel()

    monkeypatch.setattr("etcdpy.cli.serving.GARBAGE_SECONDS", 0.01)
    asyncio.run(main())
