"""What both clients do on etcdpy and on etcd 3.4, 3.5 and 3.6."""

import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from etcdpy.client.recipes import keeping
from etcdpy.client.v3 import (
    Client,
    ClientClosed,
    CompareFailed,
    Delete,
    EtcdError,
    Get,
    HistoryCleared,
    InvalidRequest,
    Item,
    Key,
    KeyExists,
    LeaseLost,
    Put,
    Resync,
    Unavailable,
    UnknownOutcome,
    watching,
)
from etcdpy.testing.cluster import eventually
from tests.etcdpy.client.relay import Relay
from tests.etcdpy.client.v3.servers import start


@pytest.fixture(scope="module")
def url(server):
    with start(server) as cluster:
        yield cluster.endpoints[0]


@pytest.fixture
def etcd(make_client, url):
    """A client of an empty store."""
    client = make_client(url)
    client.call("KV.DeleteRange", key=b"\0", range_end=b"\0")
    return client


@pytest.fixture
def relay(url):
    with Relay(url) as relay:
        yield relay


@pytest.fixture
def unreliable(etcd, make_client, relay):
    """A client that uses only the relay."""
    client = make_client(relay.url)
    client.get("/")
    return client


@pytest.fixture
def frequent_renewals(monkeypatch):
    monkeypatch.setattr(keeping, "REFRESHES_PER_TTL", 2000)


def keys(items):
    return [item.key for item in items]


# Keys


def test_a_key_is_written_read_and_deleted(etcd):
    first, second = etcd.create("/ä", "1"), etcd.put("/ä".encode(), b"\xff")
    assert etcd.get("/ä") == etcd.get("/ä", quorum=False) == Item("/ä", b"\xff", first, second, 2, 0)
    assert etcd.get("/ä", revision=first).text == "1"
    with pytest.raises(KeyExists, match="/ä"):
        etcd.create("/ä", "3")
    assert [etcd.delete("/ä"), etcd.delete("/ä"), etcd.get("/ä")] == [True, False, None]


def test_prefixes_with_any_bytes(etcd):
    names = [b"\0", b"a", b"a\xff", b"a\xff\xff", b"b", b"\xff", b"\xff\x01"]
    revision = etcd.transaction(then=[Put(name, "") for name in names]).revision
    everything = etcd.get_prefix("")
    assert (len(everything), everything.revision) == (7, revision)
    assert [etcd.get(item.key) for item in everything] == everything
    assert [etcd.count(prefix) for prefix in ("", "a", b"a\xff", b"\xff", "c")] == [7, 3, 2, 2, 0]
    assert etcd.delete_prefix(b"a\xff") == 2
    old = etcd.get_prefix("a", revision=revision, limit=2, keys_only=True)
    assert (keys(old), old.revision) == (["a", "a\udcff"], revision)


def test_an_empty_range_end_means_one_key(etcd):
    etcd.put("a", ""), etcd.put("b", "")
    assert etcd.call("KV.Range", key="a", range_end="")["count"] == 1


def test_a_scan_shows_one_revision(etcd):
    etcd.transaction(then=[Put(f"/s/{n}", "v") for n in range(7)] + [Put("/t", "")])
    scan = etcd.scan("/s/", page=2)
    first = next(scan)
    etcd.delete("/s/5")
    assert keys([first, *scan]) == [f"/s/{n}" for n in range(7)]
    assert [item[:2] for item in etcd.scan("/s/", start="/s/4", keys_only=True)] == [("/s/4", b""), ("/s/6", b"")]
    assert [len([*etcd.scan("/s/", start=start)]) for start in ("/", "/t")] == [6, 0]


def test_a_response_has_no_size_limit_but_a_request_has(etcd):
    for number in range(5):
        etcd.put(f"/large/{number}", bytes(1_000_000))
    assert [len(item.value) for item in etcd.get_prefix("/large/")] == [1_000_000] * 5
    for size in (1_700_000, 3_000_000):
        with pytest.raises(InvalidRequest):
            etcd.put("/large", bytes(size))
    assert etcd.count("/large") == 5


def test_refusals_have_a_class_a_code_and_the_text_of_etcd(etcd):
    etcd.compact(revision := [etcd.put("/a", "1"), etcd.put("/a", "2")][1])
    for call, kind, code, text in [
        (lambda: etcd.get(""), InvalidRequest, 3, "key is not provided"),
        (lambda: etcd.get("/a", revision=revision - 1), HistoryCleared, 11, "has been compacted"),
        (lambda: etcd.get("/a", revision=revision + 9), InvalidRequest, 11, "future revision"),
        (lambda: etcd.put("/a", "1", lease=5), LeaseLost, 5, "lease not found"),
        (lambda: etcd.leases.revoke(5), LeaseLost, 5, "lease not found"),
        (lambda: etcd.call("Auth.UserGet", name="nobody"), EtcdError, 9, "user name not found"),
    ]:
        with pytest.raises(EtcdError) as caught:
            call()
        assert (caught.type, caught.value.code) == (kind, code)
        assert caught.value.message.startswith("etcdserver: ")
        assert caught.value.message.endswith(text)


def test_a_transaction_has_a_result_for_each_operation(etcd):
    revision = etcd.put("/a", "1")
    a = Key("/a")
    true = [a.value == "1", a.version != 2, a.create_revision > 0, a.mod_revision < revision + 1, a.lease == 0]
    result = etcd.transaction(
        when=[*true, Key("/b").version == 0],
        then=[Put("/b", "2"), Delete("/a"), Delete("/c", prefix=True), Get("/b"), Get("/c"), Get("/", prefix=True)],
    )
    b = etcd.get("/b")
    assert (bool(result), result.revision, result.results) == (
        True,
        revision + 1,
        [revision + 1, True, 0, b, None, [b]],
    )
    result = etcd.transaction(when=[a.value == ""], then=[Delete("/b")], otherwise=[Get("/b")])
    assert (bool(result), result.succeeded, result.results) == (False, False, [b])


def test_modify_loses_no_update_and_keeps_the_lease(etcd):
    def add(_):
        return etcd.modify("/n", lambda item: str(int(item.text) + 1) if item else "1")

    assert add(0) == etcd.get("/n")
    etcd.put("/n", "0", ttl=60)
    with ThreadPoolExecutor(4) as pool:
        items = sorted(pool.map(add, range(12)), key=lambda item: item.version)
    assert [item.text for item in items] == [str(n) for n in range(1, 13)]
    assert items[-1] == etcd.get("/n")
    assert 0 < etcd.leases.time_to_live(items[-1].lease) <= 60
    assert [etcd.modify("/n", lambda _: None) for _ in range(2)] + [etcd.get("/n")] == [None] * 3


def test_modify_gives_up_after_the_timeout(etcd, url, monkeypatch):
    def overtaken(_):
        other.put("/n", "theirs")
        return "mine"

    monkeypatch.setattr("etcdpy.client.v3.keys.now", iter([0, 4, 6]).__next__)
    with Client(url) as other, pytest.raises(CompareFailed, match="/n"):
        etcd.modify("/n", overtaken)
    assert (etcd.get("/n").text, etcd.get("/n").version) == ("theirs", 2)


def test_the_cluster(etcd, url, server):
    assert etcd.members() == [etcd.leader()]
    assert (etcd.leader().client_urls, etcd.health()) == ((url,), True)
    assert etcd.version().startswith("3." if server == "etcdpy" else server)
    assert etcd.call("Maintenance.Status")["dbSize"] > 0
    assert "alarms" not in etcd.call("Maintenance.Alarm", action="GET")


# Lost responses


def test_a_write_without_a_response_is_not_sent_again(etcd, unreliable, relay):
    relay.lose_next_answer()
    with pytest.raises(UnknownOutcome):
        unreliable.put("/once", "1")
    assert unreliable.get("/") is None
    assert b"".join(relay.requests).count(b"/once") == 1


def test_reads_and_the_steps_of_a_lease_are_retried(etcd, unreliable, relay):
    def after_a_loss(call, *arguments, **options):
        relay.lose_next_answer()
        return call(*arguments, **options)

    assert after_a_loss(unreliable.transaction, then=[Get("/a")]).results == [None]
    lease = after_a_loss(unreliable.leases.grant, 60)
    assert after_a_loss(unreliable.leases.renew, lease) == 60
    after_a_loss(unreliable.leases.revoke, lease)
    assert [etcd.leases.renew(lease), etcd.leases.time_to_live(lease)] == [None, None]


# Watches


def test_a_watch_begins_at_the_call(etcd):
    etcd.put("/w/a", "0")
    with etcd.watch("/w/", prefix=True, previous=True) as watch:
        revision = etcd.transaction(then=[Put("/w/a", "1"), Put("/w/b", "2"), Put("/x", "")]).revision
        etcd.delete("/w/b")
        seen = [(e.action, e.item.key, e.previous and e.previous.text, e.revision) for e in map(next, [watch] * 3)]
    assert seen == [
        ("put", "/w/a", "0", revision),
        ("put", "/w/b", None, revision),
        ("delete", "/w/b", "2", revision + 1),
    ]
    assert [*watch] == []


def test_a_watch_resumes_without_a_gap_or_a_repetition(etcd, unreliable, relay):
    with unreliable.watch("/w/", prefix=True) as watch:
        etcd.transaction(then=[Put("/w/a", ""), Put("/w/b", "")])
        first = next(watch)
        relay.cut()
        etcd.put("/w/c", "")
        assert keys(event.item for event in (first, next(watch), next(watch))) == ["/w/a", "/w/b", "/w/c"]


def test_a_deletion_at_the_compacted_revision_is_not_lost(etcd):
    before = etcd.transaction(then=[Put("/w/a", ""), Put("/w/b", "")]).revision
    etcd.delete("/w/a")
    etcd.call("KV.Compact", revision=before + 1, physical=True)
    with etcd.watch("/w/", prefix=True, after=before) as watch:
        assert next(watch) == Resync(etcd.get_prefix("/w/"), before + 1)
        assert etcd.put("/w/c", "") == next(watch).revision


def test_a_watch_ahead_of_the_store_begins_again(etcd):
    revision = etcd.put("/w", "")
    with etcd.watch("/w", after=revision + 100) as watch:
        assert next(watch) == Resync([etcd.get("/w")], revision)


def test_a_quiet_watch_outlives_compactions_where_progress_is_ordered(etcd, unreliable, relay, server, monkeypatch):
    monkeypatch.setattr(watching, "PROGRESS_SECONDS", 0.01)
    with unreliable.watch("/quiet", timeout=0.03) as watch:
        revision = [etcd.put("/other", "") for _ in range(2)][-1]

        def has_followed():
            with pytest.raises(TimeoutError, match="/quiet"):
                next(watch)
            return watch._watching._after == revision or watch._watching._trusts_progress is False

        eventually(has_followed, "progress")
        etcd.compact(revision)
        relay.cut()
        etcd.put("/quiet", "")
        watch._watching._timeout = 60
        assert isinstance(next(watch), Resync) is (server == "3.4")


def test_closing_ends_a_watch_that_waits_in_another_thread(etcd):
    with ThreadPoolExecutor() as pool, etcd.watch("/w") as watch, etcd.watch("/w") as other:
        waiting = [pool.submit(list, one) for one in (watch, other)]
        eventually(lambda: watch._turn.locked() and other._turn.locked(), "wait")
        watch.close()
        assert waiting[0].result(20) == []
        etcd.close()
        assert waiting[1].result(20) == []
    with pytest.raises(ClientClosed):
        etcd.get("/w")


def test_a_watch_that_nobody_reads_stops_only_itself(etcd):
    with etcd.watch("/w") as unread, etcd.watch("/w") as watch:
        revisions = [etcd.put("/w", bytes(100_000)) for _ in range(10)]
        assert [next(watch).revision for _ in revisions] == revisions
        assert sum(map(len, unread._watching.stream._stream.messages)) < 500_000
        assert [next(unread).revision for _ in revisions] == revisions


def test_a_cache_follows_the_store_and_outlasts_an_outage(etcd, unreliable, relay):
    etcd.put("/c/a", "1")
    with unreliable.cache("/c/") as cache:
        assert (cache["/c/a"].text, cache.error) == ("1", None)
        cache.wait_for(etcd.transaction(then=[Delete("/c/a"), Put("/c/b", "2")]).revision, timeout=20)
        with relay.gate:
            relay.cut()
            assert isinstance(eventually(lambda: cache.error, "error"), Unavailable)
            etcd.delete("/c/b")
            etcd.compact(revision := etcd.put("/c/c", "3"))
            with pytest.raises(TimeoutError, match=f"not {revision}"):
                cache.wait_for(revision, timeout=0.01)
            assert [*cache.keys()] == ["/c/b"]
        cache.wait_for(revision, timeout=20)
        assert ([*cache.values()], cache.revision, cache.error) == (etcd.get_prefix("/c/"), revision, None)
    with pytest.raises(ClientClosed):
        cache["/c/c"]


# Leases, locks and elections


def test_a_lease_takes_its_keys_with_it(etcd):
    with etcd.lease(ttl=60) as lease:
        etcd.put("/worker", "", lease=lease)
        assert (etcd.get("/worker").lease, lease.held, lease.wait_lost(timeout=0.001)) == (lease.id, True, False)
    assert (etcd.get("/worker"), lease.held, lease.wait_lost()) == (None, False, True)


def test_a_revoked_lease_is_lost(etcd, frequent_renewals):
    with pytest.raises(LeaseLost), etcd.lease(ttl=60) as lease:  # noqa: PT012
        etcd.leases.revoke(lease.id)
        assert lease.wait_lost(timeout=20)


def test_a_lock_has_the_layout_of_go_and_one_holder(etcd):
    def enter(name):
        with etcd.election("/lock", name, ttl=60) as leader:
            return etcd.holder("/lock").text, leader.token

    with ThreadPoolExecutor() as pool:
        with etcd.lock("/lock", ttl=60) as lock:
            assert etcd.holder("/lock") == Item(f"/lock/{lock.id:x}", b"", lock.token, lock.token, 1, lock.id)
            with pytest.raises(TimeoutError, match="/lock"), etcd.lock("/lock", ttl=60, wait=0):
                pass
            assert etcd.count("/lock/") == 1
            waiting = []
            for name in "ab":
                waiting.append(pool.submit(enter, name))
                eventually(lambda: etcd.count("/lock/") == len(waiting) + 1, "waiter")
            assert etcd.transaction(when=[lock.guard])
        (a, first), (b, second) = (one.result(20) for one in waiting)
    assert (a, b, lock.token < first < second) == ("a", "b", True)
    assert (etcd.holder("/lock"), bool(etcd.transaction(when=[lock.guard]))) == (None, False)


@pytest.mark.parametrize("notices", [True, False], ids=["at a renewal", "at the end"])
def test_an_operator_breaks_a_lock_by_deleting_its_key(etcd, notices, request):
    if notices:
        request.getfixturevalue("frequent_renewals")
    with pytest.raises(LeaseLost), etcd.lock("/lock", ttl=60) as lock:  # noqa: PT012
        etcd.delete_prefix("/lock/")
        assert not etcd.transaction(when=[lock.guard])
        assert lock.wait_lost(timeout=20 * notices) is notices
    assert etcd.leases.time_to_live(lock.id) is None


def test_a_waiter_that_has_lost_its_lease_queues_again(etcd, frequent_renewals):
    entered = threading.Event()

    def enter():
        with etcd.lock("/lock", ttl=60):
            entered.set()

    with ThreadPoolExecutor() as pool, etcd.lock("/lock", ttl=60) as lock:
        waiting = pool.submit(enter)

        def waiters():
            return {item.lease for item in etcd.get_prefix("/lock/")} - {lock.id}

        etcd.leases.revoke(eventually(waiters, "waiter").pop())
        eventually(waiters, "new key")
        assert not entered.is_set()
    waiting.result()
    assert entered.is_set()


def test_get_range(etcd):
    revision, *_ = [etcd.put(key, key) for key in "abcd"]
    assert [keys(etcd.get_range(*ends)) for ends in ("bd", ("", "b"), ("c", ""), "db")] == [[*"bc"], ["a"], [*"cd"], []]
    assert [item[:2] for item in etcd.get_range("b", "z", limit=1, keys_only=True, quorum=False)] == [("b", b"")]
    assert keys(etcd.get_range("a", "z", revision=revision)) == ["a"]


def test_a_namespace_holds_all_keys_of_a_client(etcd, make_client, url):
    etcd.put("/app", "before"), etcd.put("/app0", "after")
    app = make_client(url, namespace="/app/")
    with app.watch("", previous=True) as watch, app.cache("") as cache:
        put = Put("a", "1")
        assert app.transaction([Key("a").version == 0], [put, Get("a")]).results[1].key == "a"
        assert app.transaction([Key("a").version == 1], [put])
        assert (next(watch).item.key, next(watch).previous.key) == ("a", "a")
        cache.wait_for(app.modify("/app/b", lambda _: "2").mod_revision, 20)
        assert [*cache.keys()] == keys(app.scan("", page=1)) == keys(app.get_range("", "")) == ["/app/b", "a"]
    with app.lock("lock") as lock:
        assert etcd.holder("/app/lock").key == f"/app/{lock.key}" == f"/app/{app.holder('lock').key}"
        assert app.transaction([lock.guard])
        etcd.put("/outside", "", lease=lock.id)
        assert app.call("Lease.LeaseTimeToLive", ID=lock.id, keys=True)["keys"] == [lock.key.encode()]
    with pytest.raises(InvalidRequest):
        app.put("", "")
    assert app.call("KV.DeleteRange", key=b"\0", range_end=b"\0")["deleted"] == 2
    assert keys(etcd.get_prefix("")) == ["/app", "/app0"]


def test_on_change_sees_whole_transactions_and_may_fail(etcd, caplog):
    def on_change(change):
        seen.append((change.item.key, len(plain)))
        raise KeyError("of the user")

    seen = []
    with etcd.cache("/c/", on_change=on_change) as cache:
        plain = getattr(cache, "_target", cache)
        etcd.transaction(then=[Put("/c/a", ""), Put("/c/b", "")])
        eventually(lambda: len(seen) == 2, "both calls")
    assert seen == [("/c/a", 2), ("/c/b", 2)]
    assert "of the user" in caplog.text
