"""Flow control: the queue of a paused watcher, and its limits."""

from __future__ import annotations

from etcdpy.server.v2.store.event import Event
from etcdpy.server.v2.store.store import EXPIRED_AT_ONCE, Store
from etcdpy.server.v2.store.watcher import BACKLOG_LIMIT, Watcher
from tests.etcdpy.server.v2.store.watching import LARGE, NOW, SECOND, Client, put


class TestFlowControl:
    def test_a_new_watcher_is_paused(self) -> None:
        store = Store()
        put(store, "/k")
        heard: list[int] = []
        watcher = store.watch("/k", False, True, 1, lambda event: heard.append(event.index), heard.clear)
        put(store, "/k")
        assert (heard, watcher.start_index) == ([], 1)
        watcher.resume()
        assert heard == [1, 2]

    def test_a_watcher_with_a_full_queue_is_closed(self) -> None:
        store = Store()
        slow, quick = Client(store, "/k"), Client(store, "/k")
        slow.watcher.pause()
        for _ in range(BACKLOG_LIMIT):
            put(store, "/k", value=LARGE)
        assert slow.closed == 0
        put(store, "/k", value=LARGE)
        slow.watcher.resume()
        assert (slow.indexes, slow.closed, slow.watcher.active) == ([], 1, False)
        assert len(quick.indexes) == BACKLOG_LIMIT + 1
        assert store.hub.count == 1

    def test_keys_that_expire_at_once_end_no_watch(self) -> None:
        """Their events come in one command, so the client can't read any of them before the last one."""
        store = Store()
        for number in range(EXPIRED_AT_ONCE):
            put(store, f"/k/{number}", ttl=1, value="v" * 300)
        client = Client(store, "/k", recursive=True)
        client.watcher.pause()
        store.expire(NOW + SECOND)
        client.watcher.resume()
        assert (len(client.heard), client.closed) == (EXPIRED_AT_ONCE, 0)

    def test_a_client_that_reads_a_little_never_fills_its_queue(self) -> None:
        store = Store()
        client = Client(store, "/k")
        for _ in range(3):
            client.watcher.pause()
            for _ in range(BACKLOG_LIMIT):
                put(store, "/k", value=LARGE)
            client.watcher.resume()
        client.watcher.pause()
        for _ in range(BACKLOG_LIMIT + 1):
            put(store, "/k")
        assert client.closed == 0

    def test_past_events_do_not_count_for_the_limit_of_the_queue(self) -> None:
        store = Store()
        for _ in range(900):
            put(store, "/k")
        heard: list[int] = []
        watcher = store.watch("/k", False, True, 1, lambda event: heard.append(event.index), heard.clear)
        for _ in range(BACKLOG_LIMIT):
            put(store, "/k")
        watcher.resume()
        assert heard == list(range(1, 901 + BACKLOG_LIMIT))

    def test_pausing_during_a_delivery_keeps_the_order(self) -> None:
        store = Store()
        for _ in range(5):
            put(store, "/k")
        heard: list[int] = []

        def take_two(event: Event) -> None:
            heard.append(event.index)
            if len(heard) % 2 == 0:
                watcher.pause()

        watcher: Watcher = store.watch("/k", False, True, 1, take_two, heard.clear)
        watcher.resume()
        assert heard == [1, 2]
        put(store, "/k")
        watcher.resume()
        watcher.resume()
        assert heard == [1, 2, 3, 4, 5, 6]

    def test_callbacks_may_begin_and_end_watches(self) -> None:
        store = Store()
        others = [Client(store, "/k", stream=False), Client(store, "/", recursive=True)]
        begun: list[Client] = []

        def disturb(event: Event) -> None:
            begun.append(Client(store, "/k"))
            for other in others:
                store.unwatch(other.watcher)

        store.hub.remove(others[0].watcher)
        store.watch("/", True, True, 0, disturb, lambda: None).resume()
        others += [Client(store, "/k"), Client(store, "/", recursive=True)]
        put(store, "/k")
        assert begun[0].heard == others[2].heard == others[3].heard == []
        assert others[1].heard == ["set /k"]
        put(store, "/k")
        assert begun[0].indexes == [2]
        assert store.hub.count == 3

    def test_a_watch_can_be_ended_twice(self) -> None:
        store = Store()
        client = Client(store, "/a/b/c")
        client.watcher.pause()
        put(store, "/a/b/c")
        store.unwatch(client.watcher)
        store.unwatch(client.watcher)
        client.watcher.resume()
        put(store, "/a/b/c")
        assert (client.heard, client.closed, store.hub.count) == ([], 0, 0)


def test_the_old_values_in_waiting_events_count_for_the_limit() -> None:
    store = Store()
    for number in range(BACKLOG_LIMIT + 1):
        put(store, f"/{number}", value=LARGE)
    client = Client(store, "/", recursive=True)
    client.watcher.pause()
    for number in range(BACKLOG_LIMIT + 1):
        store.delete(f"/{number}", False, False, NOW)
    assert client.closed == 1


def test_past_events_that_were_delivered_do_not_raise_the_limit_for_memory() -> None:
    store = Store()
    put(store, "/k", value=LARGE * 10 * BACKLOG_LIMIT)
    client = Client(store, "/", recursive=True, since=1)
    client.watcher.pause()
    for _ in range(2 * BACKLOG_LIMIT):
        put(store, "/other", value=LARGE)
    assert (client.indexes, client.closed) == ([1], 1)


def test_the_values_of_new_keys_count_for_the_limit() -> None:
    store = Store()
    client = Client(store, "/", recursive=True)
    client.watcher.pause()
    for number in range(BACKLOG_LIMIT + 1):
        put(store, f"/{number}", value=LARGE)
    assert client.closed == 1
