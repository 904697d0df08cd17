"""`/livez` and `/readyz`, in etcd 3.7's format."""

from __future__ import annotations

import asyncio

import pytest

from cluster.disk.disk_status import DiskStatus, Reason
from cluster.errors import RequestTimeout
from cluster.members.membership import Member
from etcdpy.server.cluster_service import ClusterService
from etcdpy.server.monitoring.health import Health
from etcdpy.server.v2.store.store import Store
from etcdpy.server.v3.commands import Alarm, AlarmKind
from tests.support.headers import NOSNIFF, TEXT, own_headers
from tests.support.http_fakes import Api, FakeNode, run
from tests.support.simulated_time import in_simulated_time

ALL_WELL = b"""[+]data_corruption ok
[+]serializable_read ok
[+]linearizable_read ok
[+]non_learner ok
ok
"""


@pytest.mark.parametrize(
    ("target", "body"),
    [
        ("/livez", b"ok\n"),
        ("/readyz", b"ok\n"),
        ("/readyz?verbose", ALL_WELL),
        ("/readyz?verbose=false", ALL_WELL),
        ("/livez?verbose", b"[+]serializable_read ok\nok\n"),
        ("/readyz/non_learner?verbose", b"[+]non_learner ok\nok\n"),
        (
            "/readyz?verbose&exclude=non_learner&exclude=linearizable_read&exclude=other",
            b"[+]data_corruption ok\n[+]serializable_read ok\nok\n",
        ),
    ],
)
def test_a_healthy_member(target: str, body: bytes) -> None:
    async def scenario(api: Api) -> None:
        answer = await api.ask("GET", target)
        assert (answer.status, answer.body) == (200, body)
        assert answer.header("Content-Type") == "text/plain; charset=utf-8"
        assert answer.header("X-Content-Type-Options") == "nosniff"
        assert (await api.ask("POST", target)).status == 405

    run(scenario)


@pytest.mark.parametrize(
    ("reason", "ending", "alone"),
    [(Reason.LOW_SPACE, "on device", 503), (Reason.PEERS_FULL, "on device of the members a,b", 200)],
)
def test_a_member_that_refuses_writes_for_space_is_unhealthy_but_ready(reason, ending, alone):
    async def scenario(api: Api) -> None:
        api.node.disk = DiskStatus(reason, full_peers=frozenset({10, 11}))
        answer = await api.ask("GET", "/health")
        assert answer.status == 503
        assert f'"DISK FULL:etcdserver: no space left {ending}"'.encode() in answer.body
        assert (await api.ask("GET", "/health?serializable=true")).status == alone
        for target in ("/health?exclude=NOSPACE", "/readyz", "/livez"):
            assert (await api.ask("GET", target)).status == 200

    run(scenario)


def test_a_member_without_a_majority_lives_but_is_not_ready() -> None:
    async def scenario(api: Api) -> None:
        api.node.failure = RequestTimeout()
        answer = await api.ask("GET", "/readyz")
        assert (answer.status, answer.body) == (
            503,
            b"[+]data_corruption ok\n"
            b"[+]serializable_read ok\n"
            b"[-]linearizable_read failed: etcdserver: request timed out\n"
            b"[+]non_learner ok\n\n",
        )
        assert (await api.ask("GET", "/readyz?exclude=linearizable_read")).status == 200
        assert (await api.ask("GET", "/readyz/serializable_read")).status == 200
        assert (await api.ask("GET", "/livez")).status == 200
        assert (await api.ask("GET", "/health")).status == 503
        assert (await api.ask("GET", "/health?serializable=false")).status == 503
        assert (await api.ask("GET", "/health?serializable=true")).body == b'{"health":"true","reason":""}'

        api.node.status = api.node.status._replace(lead=0)
        answer = await api.ask("GET", "/readyz/linearizable_read")
        assert answer.body == b"[-]linearizable_read failed: etcdserver: no leader\n\n"

        lines = (await api.ask("GET", "/metrics")).body.decode().splitlines()
        assert 'etcd_server_healthcheck{name="linearizable_read",type="readyz"} 0' in lines
        assert 'etcd_server_healthcheck{name="serializable_read",type="livez"} 1' in lines
        failed = 'etcd_server_healthchecks_total{name="linearizable_read",status="error",type="readyz"} 2'
        assert failed in lines

    run(scenario)


def test_a_learner_is_not_ready() -> None:
    async def scenario(api: Api) -> None:
        api.node.membership._members[1] = Member(1, "new", (), (), is_learner=True)
        api.node.status = api.node.status._replace(member_id=1)
        answer = await api.ask("GET", "/readyz/non_learner")
        assert (answer.status, answer.body) == (503, b"[-]non_learner failed: not supported for learner\n\n")
        assert "etcd_server_is_learner 1" in (await api.ask("GET", "/metrics")).body.decode().splitlines()

    run(scenario)


def test_what_does_not_exist() -> None:
    async def scenario(api: Api) -> None:
        for target in ("/readyz/", "/readyz/nope", "/livez/linearizable_read"):
            assert (await api.ask("GET", target)).status == 404

    run(scenario)


def test_the_port_for_metrics_is_open_and_has_no_keys() -> None:
    async def scenario(api: Api) -> None:
        state = api.node.machine.auth
        state.put_user("root", "hash", None, None, None, True)
        state.enable(guest_is_open=False)
        assert (await api.ask("GET", "/metrics")).status == 401
        answer = await api.ask_metrics("GET", "/metrics")
        assert answer.status == 200
        assert "etcd_server_has_leader 1" in answer.body.decode().splitlines()
        assert answer.header("Access-Control-Allow-Origin") is None
        for target in ("/health", "/livez", "/readyz", "/readyz/serializable_read"):
            assert (await api.ask_metrics("GET", target)).status == 200
        for target in ("/v2/keys/", "/v2/members", "/version", "/debug/vars", "/ui", "/"):
            assert (await api.ask_metrics("GET", target)).status == 404

    run(scenario, auth_guest="none")


def test_health() -> None:
    async def scenario(api: Api) -> None:
        answer = await api.ask("GET", "/health")
        assert (answer.status, answer.body, own_headers(answer)) == (200, b'{"health":"true","reason":""}', [TEXT])
        api.node.failure = RequestTimeout()
        answer = await api.ask("GET", "/health")
        assert (answer.status, own_headers(answer)) == (503, [TEXT, NOSNIFF])
        assert answer.body == b'{"health":"false","reason":"RANGE ERROR:etcdserver: request timed out"}\n'
        api.node.failure = None
        api.node.status = api.node.status._replace(lead=0)
        answer = await api.ask("GET", "/health")
        assert (answer.status, answer.body) == (503, b'{"health":"false","reason":"RAFT NO LEADER"}\n')

    run(scenario)


def test_health_does_not_wait_longer_than_its_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("etcdpy.server.monitoring.health.HEALTH_SECONDS", 0.05)

    async def scenario(api: Api) -> None:
        api.node.held = []
        assert (await api.ask("GET", "/health")).status == 503

    run(scenario)


def test_the_metrics_have_the_latest_result_of_a_check_and_count_all_answers() -> None:
    async def scenario(api: Api) -> None:
        for failure in (RequestTimeout(), RequestTimeout(), None):
            api.node.failure = failure
            await api.ask("GET", "/readyz")
            await api.ask("GET", "/health")
        await api.ask("GET", "/health?serializable=true")
        api.node.propose(Alarm(True, 1, 1), lambda result: None)
        assert (await api.ask("GET", "/health")).status == 503
        lines = (await api.ask("GET", "/metrics")).body.decode().splitlines()
        assert 'etcd_server_healthcheck{name="linearizable_read",type="readyz"} 1' in lines
        assert {"etcd_server_health_success 2", "etcd_server_health_failures 3"} <= set(lines)

    run(scenario)


def test_only_an_alarm_of_corruption_makes_a_member_not_ready() -> None:
    async def scenario(api: Api) -> None:
        api.node.propose(Alarm(True, 1, AlarmKind.NOSPACE), lambda result: None)
        assert (await api.ask("GET", "/readyz")).status == 200
        api.node.propose(Alarm(True, 1, AlarmKind.CORRUPT), lambda result: None)
        answer = await api.ask("GET", "/readyz/data_corruption")
        assert (answer.status, answer.body) == (503, b"[-]data_corruption failed: alarm activated: CORRUPT\n\n")
        lines = (await api.ask("GET", "/metrics")).body.decode().splitlines()
        for status in ("success", "error"):
            assert (
                f'etcd_server_healthchecks_total{{name="data_corruption",status="{status}",type="readyz"}} 1' in lines
            )

    run(scenario)


def test_a_member_that_is_not_in_its_own_list_is_no_learner() -> None:
    """It was just removed, or it has joined and lacks the entry that added it."""

    async def scenario(api: Api) -> None:
        api.node.status = api.node.status._replace(member_id=1)
        assert (await api.ask("GET", "/readyz/non_learner")).status == 200
        assert "etcd_server_is_learner 0" in (await api.ask("GET", "/metrics")).body.decode().splitlines()

    run(scenario)


def test_an_excluded_alarm_does_not_count() -> None:
    async def scenario(api: Api) -> None:
        api.node.propose(Alarm(True, 1, AlarmKind.NOSPACE), lambda result: None)
        assert [(await api.ask("GET", f"/health?exclude={name}")).status for name in ("NOSPACE", "CORRUPT")] == [
            200,
            503,
        ]
        api.node.propose(Alarm(True, 1, AlarmKind.CORRUPT), lambda result: None)
        answer = await api.ask("GET", "/health?exclude=NOSPACE")
        assert answer.body == b'{"health":"false","reason":"ALARM CORRUPT"}\n'
        assert (await api.ask("GET", "/health?exclude=NOSPACE&exclude=CORRUPT")).status == 200

    run(scenario)


def test_without_an_answer_of_the_majority_a_member_is_unhealthy_after_a_second() -> None:
    """The page and the probes of load balancers wait little longer."""

    async def scenario() -> None:
        node = FakeNode(Store())
        node.held = []
        assert not await Health(ClusterService(node, lambda: 1.0), list).is_healthy()
        assert asyncio.get_running_loop().time() == 1

    in_simulated_time(scenario())
