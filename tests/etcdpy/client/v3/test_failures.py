"""What is retried, where the client goes on, and what it tells a member."""

import asyncio
import socket
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from etcdpy.client import search
from etcdpy.client.flow import now
from etcdpy.client.v3 import (
    AsyncClient,
    Client,
    Delete,
    EtcdError,
    Get,
    Key,
    LeaseLost,
    PermissionDenied,
    Put,
    Resync,
    Unavailable,
    UnknownOutcome,
    http2,
    watching,
)
from etcdpy.testing.cluster import eventually
from tests.etcdpy.client.v3.fake import Asked, in_turn


def event(revision, key=b"/w"):
    return {"kv": {"key": key, "mod_revision": revision}}


def somebody_ahead(asked):
    asked.reply(revision=5, succeeded=True, responses=[{"response_range": {"kvs": [{"key": "/l/1"}]}}])


def nobody_ahead(asked):
    asked.reply(revision=5, succeeded=True, responses=[{"response_range": {}}])


def own_key(asked):
    asked.reply(kvs=[{"key": asked.fields["key"], "create_revision": 5}])


NOT_RUN = {
    "REFUSED_STREAM": lambda asked: asked.reset(7),
    "above GOAWAY": lambda asked: asked.go_away(asked.stream - 2),
    "a full disk": lambda asked: asked.status(14, "etcdserver: no space left on device"),
    "no leader": lambda asked: asked.status(14, "etcdserver: no leader"),
    "learner": lambda asked: asked.status(14, "etcdserver: rpc not supported for learner"),
    "learner of 3.4": lambda asked: asked.status(9, "etcdserver: rpc not supported for learner"),
}
UNKNOWN = {
    "hang-up": Asked.hang_up,
    "reset": lambda asked: asked.reset(2),
    "below GOAWAY": lambda asked: (asked.go_away(asked.stream), asked.hang_up()),
    "no message": lambda asked: asked.status(0),
    "proxy": lambda asked: asked.engine.send_response(asked.stream, [(b":status", b"502")], end_stream=True),
    "garbage": lambda asked: asked.peer.sendall(b"\xff" * 50),
    **{f"status {code}": lambda asked, code=code: asked.status(code) for code in (1, 2, 4, 13, 14)},
}


@pytest.mark.parametrize("failure", NOT_RUN)
def test_a_write_that_has_not_run_goes_to_the_next_member(make_client, fake, failure):
    second = fake(Put=lambda asked: asked.reply(revision=9))
    first = fake(urls=[second.url], Put=NOT_RUN[failure])
    assert make_client(first.url).put("/a", "1") == 9
    assert (len(first.calls("Put")), len(second.calls("Put"))) == (1, 1)


def test_a_write_that_all_members_refuse_for_their_full_disks_is_known_to_have_had_no_effect(make_client, fake):
    second = fake(Put=NOT_RUN["a full disk"])
    first = fake(urls=[second.url], Put=NOT_RUN["a full disk"])
    with pytest.raises(EtcdError, match="no space left on device") as raised:
        make_client(first.url).put("/a", "1")
    assert (raised.type, len(first.calls("Put")), len(second.calls("Put"))) == (EtcdError, 1, 1)


@pytest.mark.parametrize("failure", UNKNOWN)
def test_after_other_failures_only_reads_are_retried(make_client, fake, failure):
    member = fake(Range=in_turn(UNKNOWN[failure], Asked.reply), Txn=UNKNOWN[failure])
    with pytest.raises(UnknownOutcome):
        make_client(member.url).modify("/a", lambda _: "1")
    assert (len(member.calls("Range")), len(member.calls("Txn"))) == (2, 1)


@pytest.mark.parametrize("ending", ["GOAWAY", "garbage"])
def test_a_response_counts_if_the_connection_ends_in_the_same_packet(make_client, fake, ending):
    def last_put(asked):
        asked.reply(revision=9)
        response = asked.engine.data_to_send()
        asked.engine.send_goaway()
        asked.peer.sendall(response + (asked.engine.data_to_send() if ending == "GOAWAY" else b"\xff" * 50))

    etcd = make_client(fake(Put=last_put).url)
    assert [etcd.put("/a", ""), etcd.put("/a", "")] == [9, 9]


def test_silence_ends_with_the_timeout(make_client, fake):
    etcd = make_client(fake(Put=id, Range=id).url)
    etcd.members()
    etcd.session.timeout = 0.2
    with pytest.raises(UnknownOutcome, match="in time"):
        etcd.put("/a", "1")
    with pytest.raises(Unavailable, match="in time"):
        etcd.get("/a")


def test_no_write_is_sent_to_a_member_that_is_paused_or_has_gone(make_client, fake):
    with socket.create_server(("127.0.0.1", 0)) as paused, pytest.raises(Unavailable):
        make_client(f"http://127.0.0.1:{paused.getsockname()[1]}", timeout=0.05).put("/a", "1")
    second = fake()
    first = fake(urls=[second.url])
    etcd = make_client(first.url)
    etcd.put("/a", "1")
    first.stop()
    etcd.put("/a", "2")
    assert len(second.calls("Put")) == 1


def test_a_busy_event_loop_notices_a_closed_connection_before_it_writes(fake):
    """Go's servers send a PING with a response, so a write is already scheduled when the caller goes on."""

    async def scenario():
        async with AsyncClient(member.url) as etcd:
            await etcd.put("/a", "1")
            member.peers[0].shutdown(socket.SHUT_RDWR)
            return await etcd.put("/a", "2")

    member = fake(Put=lambda asked: (asked.engine.ping(), asked.reply()))
    assert asyncio.run(scenario()) == 1


def test_a_learned_url_of_another_cluster_gets_no_secret(make_client, fake):
    other = fake(cluster=8)
    member = fake(urls=[other.url], Authenticate=lambda asked: asked.reply(token="t"))
    etcd = make_client(member.url, username="ann", password="secret")
    etcd.put("/a", "1")
    member.stop()
    etcd.session.timeout = 0.3

    def asked_after_a_failed_put():
        with pytest.raises(Unavailable):
            etcd.put("/a", "2")
        return {(asked.name, b"token" in asked.headers) for asked in other.asked}

    assert eventually(asked_after_a_failed_put, "attempt at the other cluster") == {("Watch", False)}


def test_a_learned_url_is_compared_again_after_its_member_has_hung_up(make_client, fake):
    learned = fake()
    member = fake(urls=[learned.url], Put=in_turn(NOT_RUN["no leader"], Asked.reply))
    etcd = make_client(member.url)
    etcd.put("/a", "1")
    learned.cluster = 8
    learned.peers[-1].shutdown(socket.SHUT_RDWR)
    etcd.put("/a", "2")
    assert [asked.fields["value"] for asked in learned.calls("Put")] == [b"1"]


def test_only_serializable_reads_and_the_calls_about_the_cluster_need_no_leader(make_client, fake):
    member = fake()
    etcd = make_client(member.url)
    etcd.get("/a", quorum=False), etcd.version(), etcd.get("/a"), etcd.put("/a", ""), etcd.leases.renew(1)
    assert [b"hasleader" in asked.headers for asked in member.asked] == [False] * 3 + [True] * 3


def test_a_transaction_of_only_comparisons_has_a_linearizable_read(fake):
    member = fake(Txn=lambda asked: asked.reply(succeeded=True, responses=[{"response_range": {}}]))
    with Client(member.url) as etcd:
        assert etcd.transaction(when=[Key("/a").version == 0]).results == []
    assert member.calls("Txn")[0].fields["success"] == [{"request_range": {"key": b"/a", "count_only": True}}]


@pytest.mark.parametrize(("code", "text"), [(16, "invalid auth token"), (3, "revision of auth store is old")])
def test_a_token_that_is_always_refused_ends_as_permission_denied(make_client, fake, monkeypatch, code, text):
    """The third refusal comes in the last quarter of the timeout."""
    member = fake(Put=lambda asked: asked.status(code, f"etcdserver: {text}"))
    monkeypatch.setattr("etcdpy.client.v3.session.now", lambda: now() + 80 * (len(member.calls("Put")) >= 3))
    with pytest.raises(PermissionDenied, match=text):
        make_client(member.url, username="ann", timeout=100).put("/a", "")
    assert len(member.calls("Put")) == len(member.calls("Authenticate")) == 3


def test_a_client_whose_token_has_ended_learns_the_members_after_its_login(make_client, fake):
    def ended(asked):
        asked.status(16, "etcdserver: invalid auth token")

    member = fake(Authenticate=lambda asked: asked.reply(token="t"), Put=in_turn(Asked.reply, ended, Asked.reply))
    etcd = make_client(member.url, username="ann")
    etcd.put("/a", "")
    member.handlers["MemberList"] = in_turn(
        ended, lambda asked: asked.reply(members=[{"ID": 1, "clientURLs": [fake().url]}])
    )
    etcd.session._learns_at = 0
    etcd.put("/a", "")
    assert len(etcd.session.endpoints.known) == 2


def after_a_put_without_response(make_client, member):
    etcd = make_client(member.url, username="ann")
    etcd.members()
    etcd.session.timeout = 0.1
    with pytest.raises(UnknownOutcome):
        etcd.put("/a", "")
    etcd.session.timeout = 20
    return etcd


def test_a_token_that_gets_no_response_is_replaced(make_client, fake):
    """A simple token has an index of the log, and etcd waits for it. After a restore, the log begins again."""
    tokens = iter(["old.900", "new.7"])
    member = fake(
        Authenticate=lambda asked: asked.reply(token=next(tokens)),
        Put=lambda asked: asked.headers[b"token"] == b"new.7" and asked.reply(revision=9),
    )
    etcd = after_a_put_without_response(make_client, member)
    assert [etcd.put("/a", ""), etcd.put("/a", ""), len(member.calls("Put"))] == [9, 9, 3]


def test_a_token_stays_in_use_if_the_login_after_a_silence_fails(make_client, fake):
    member = fake(
        Authenticate=in_turn(lambda asked: asked.reply(token="t"), lambda asked: asked.status(8, "too many requests")),
        Put=in_turn(id, Asked.reply),
    )
    etcd = after_a_put_without_response(make_client, member)
    assert [etcd.put("/a", ""), etcd.put("/a", ""), len(member.calls("Authenticate"))] == [1, 1, 2]


def test_an_overloaded_member_ends_no_lease(make_client, fake, monkeypatch):
    monkeypatch.setattr("etcdpy.client.recipes.keeping.REFRESHES_PER_TTL", 6000)
    monkeypatch.setattr("etcdpy.client.recipes.keeping.RETRY_SECONDS", 0.001)
    member = fake(LeaseKeepAlive=lambda asked: asked.status(8, "etcdserver: too many requests"))
    with make_client(member.url).lease(ttl=60) as lease:
        eventually(lambda: len(member.calls("LeaseKeepAlive")) > 1, "second renewal")
        assert lease.held


def test_held_reads_the_clock(make_client, fake, monkeypatch):
    with pytest.raises(LeaseLost), make_client(fake().url).lease(ttl=60) as lease:  # noqa: PT012
        later = search.now() + 60
        monkeypatch.setattr("etcdpy.client.recipes.keeping.now", lambda: later)
        assert (lease.held, lease.wait_lost()) == (False, True)


def test_a_cancelled_waiter_revokes_its_lease(fake):
    async def scenario():
        async with AsyncClient(member.url) as etcd:
            waiting = asyncio.create_task(etcd.lock("/l").__aenter__())
            await asyncio.to_thread(eventually, lambda: member.calls("Watch"), "wait")
            waiting.cancel()
            await asyncio.wait([waiting])

    member = fake(Txn=somebody_ahead)
    asyncio.run(scenario())
    assert member.calls("LeaseRevoke")[0].fields["ID"] == member.calls("LeaseGrant")[0].fields["ID"]


def test_a_task_that_is_cancelled_while_it_leaves_a_lock_revokes_its_lease(fake):
    async def scenario():
        async def work():
            async with etcd.lock("/l"):
                pass

        async with AsyncClient(member.url) as etcd:
            leaving = asyncio.create_task(work())
            await asyncio.to_thread(eventually, lambda: member.calls("Range"), "check of the key")
            leaving.cancel()
            await asyncio.wait([leaving])
            return leaving.cancelled()

    member = fake(Txn=nobody_ahead, Range=in_turn(id, own_key))
    assert asyncio.run(scenario())
    assert len(member.calls("LeaseRevoke")) == 1


def test_a_waiter_whose_renewal_has_failed_renews_before_it_enters(make_client, fake, monkeypatch):
    def after_an_outage(asked):
        later = search.now() + 100
        for module in ("recipes.keeping", "v3.locks"):
            monkeypatch.setattr(f"etcdpy.client.{module}.now", lambda: later)
        asked.send(created=True)
        asked.send(events=[event(6)])

    member = fake(
        Txn=in_turn(nobody_ahead, somebody_ahead, nobody_ahead),
        Watch=after_an_outage,
        LeaseKeepAlive=in_turn(lambda asked: asked.status(8, "too many requests"), lambda asked: asked.reply(TTL=60)),
        Range=own_key,
    )
    with make_client(member.url).lock("/l", ttl=60) as lock:
        assert lock.held


# Watches


def test_a_watch_resumes_at_its_last_event_whatever_the_headers_say(make_client, fake):
    def first(asked):
        asked.send(created=True, revision=50)
        asked.send(events=[event(5), event(6)], revision=50)
        asked.send(revision=50)
        asked.engine.send_trailers(asked.stream, [(b"grpc-status", b"14")])

    def second(asked):
        asked.send(created=True, revision=50)
        asked.send(events=[event(6), event(7)], revision=50)

    member = fake(Watch=in_turn(first, second))
    with make_client(member.url).watch("/w", after=5) as watch:
        assert [next(watch).revision for _ in range(2)] == [6, 7]
    assert [asked.fields["create_request"]["start_revision"] for asked in member.calls("Watch")] == [5, 6]


def test_a_member_that_is_behind_causes_no_resync_but_another_cluster_does(make_client, fake):
    def behind(asked):
        asked.send(created=True, revision=2)
        asked.send(events=[event(6)])

    member = fake(Watch=behind, Range=lambda asked: asked.reply(revision=9))
    with make_client(member.url).watch("/w", after=5) as watch:
        assert next(watch).revision == 6
        member.cluster = 8
        member.calls("Watch")[0].hang_up()
        assert next(watch) == Resync([], 9)


def test_a_watch_leaves_a_member_that_stops_answering_pings(make_client, fake, monkeypatch):
    monkeypatch.setattr(http2, "SILENCE_SECONDS", 0.01)
    monkeypatch.setattr(http2, "PING_SECONDS", 0.1)
    second = fake(Watch=lambda asked: (asked.send(created=True), asked.send(events=[event(2)])))
    first = fake(urls=[second.url])
    with ThreadPoolExecutor() as pool, make_client(first.url).watch("/w", after=1) as watch:
        waiting = pool.submit(next, watch)
        eventually(lambda: first.pings, "pings")
        first.is_paused = True
        assert waiting.result(20).revision == 2


def test_a_client_that_only_watches_learns_of_new_members(make_client, fake):
    second = fake(Watch=lambda asked: (asked.send(created=True), asked.send(events=[event(2)])))
    first = fake(urls=(urls := []))
    etcd = make_client(first.url)
    with etcd.watch("/w", timeout=0.001) as watch:
        urls.append(second.url)
        etcd.session._learns_at = 0
        with pytest.raises(TimeoutError):
            next(watch)
        first.stop()
        watch._watching._timeout = 20
        assert next(watch).revision == 2


def test_a_watch_that_is_only_polled_sends_its_ping_at_once(fake, monkeypatch):
    """Otherwise, the time for the response would be over before the next poll has sent it."""
    monkeypatch.setattr(http2, "SILENCE_SECONDS", 0)
    member = fake()
    with Client(member.url) as etcd, etcd.watch("/w", timeout=0) as watch:
        before = member.pings
        with pytest.raises(TimeoutError):
            next(watch)
        eventually(lambda: member.pings > before, "ping", 5)


def test_the_thread_of_a_cache_ends_with_its_block(fake):
    with Client(fake().url) as etcd:
        for _ in range(10):
            with etcd.cache("/ends"):
                pass
            assert [thread for thread in threading.enumerate() if "/ends" in thread.name] == []


@pytest.mark.parametrize(
    ("version", "is_trusted"),
    [("3.4.30", False), ("3.4.31", True), ("3.5.12", False), ("3.5.13", True), ("3.6.0-rc.1", True), ("", False)],
)
def test_progress_is_trusted_by_version(version, is_trusted):
    assert watching.has_ordered_progress(version) is is_trusted


def test_a_server_that_refuses_its_status_is_new(fake, monkeypatch):
    monkeypatch.setattr(watching, "PROGRESS_SECONDS", 0.001)
    member = fake(
        Status=lambda asked: asked.status(2, "auth: permission denied"),
        Watch=lambda asked: asked.send(revision=9, **({"created": True} if "create_request" in asked.fields else {})),
    )
    with Client(member.url) as etcd, etcd.cache("/w") as cache:
        cache.wait_for(9, timeout=20)


def test_asyncio_shares_a_connection_until_it_has_all_the_streams_that_the_member_allows(fake):
    async def scenario():
        async with AsyncClient(member.url) as etcd, etcd.watch("/a"):
            for _ in range(3):
                await asyncio.gather(*(etcd.put("/a", "") for _ in range(9)))
            assert len(member.peers) == 1
            watches = [await etcd.watch("/a").__aenter__() for _ in range(12)]
            await etcd.put("/a", "")
            assert (len(member.peers), len(watches)) == (2, 12)

    member = fake(max_streams=10)
    asyncio.run(scenario())


def test_a_damaged_snapshot_leaves_the_old_file(make_client, fake, tmp_path):
    (path := tmp_path / "backup.db").write_text("old")
    with pytest.raises(EtcdError, match="SHA-256"):
        make_client(fake(Snapshot=lambda asked: asked.reply(blob=bytes(99))).url).snapshot(path)
    assert [file.read_text() for file in tmp_path.iterdir()] == ["old"]


@pytest.mark.parametrize(
    ("kind", "named", "call"),
    [
        (TypeError, "key 1", lambda etcd: etcd.get(1)),
        (TypeError, "value None", lambda etcd: etcd.put("/a", None)),
        (TypeError, "lease '1'", lambda etcd: etcd.put("/a", "", lease="1")),
        (TypeError, "prefix None", lambda etcd: etcd.delete_prefix(None)),
        (TypeError, "truth value", lambda etcd: Key("/a").version == 1 and Key("/b").version == 1),
        (TypeError, "version '1'", lambda etcd: Key("/a").version == "1"),
        (TypeError, r"when \[True", lambda etcd: etcd.transaction(when=[True])),
        (TypeError, "then", lambda etcd: etcd.transaction(then=Put("/a", ""))),
        (TypeError, "name 5", lambda etcd: etcd.call("Auth.UserGet", name=5)),
        (ValueError, "prefix ''", lambda etcd: etcd.delete_prefix("")),
        (ValueError, "prefix b''", lambda etcd: [Get(b"", prefix=True), Delete(b"", prefix=True)]),
        (ValueError, "ttl 5", lambda etcd: etcd.put("/a", "", lease=1, ttl=5)),
        (ValueError, "ttl 0", lambda etcd: etcd.lease(ttl=0)),
        (ValueError, "page 0", lambda etcd: etcd.scan("/", page=0)),
        (ValueError, "after -1", lambda etcd: etcd.watch("/", after=-1)),
        (ValueError, "wait nan", lambda etcd: etcd.lock("/", wait=float("nan"))),
        (ValueError, "method 'Watch.Watch'", lambda etcd: etcd.call("Watch.Watch")),
        (ValueError, "field 'user'", lambda etcd: etcd.call("Auth.UserGet", user="ann")),
        (ValueError, "action 'ON'", lambda etcd: etcd.call("Maintenance.Alarm", action="ON")),
    ],
)
def test_a_bad_argument_is_named_before_anything_is_sent(kind, named, call):
    with Client("http://127.0.0.1:1") as etcd, pytest.raises(kind, match=named):
        call(etcd)


def test_an_unhealthy_cluster_has_refused_the_change(make_client, fake):
    member = fake(Put=lambda asked: asked.status(14, "etcdserver: unhealthy cluster"))
    with pytest.raises(EtcdError, match="unhealthy cluster") as refusal:
        make_client(member.url).put("/a", "1")
    assert type(refusal.value) is EtcdError
