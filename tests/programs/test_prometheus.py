"""The files in `examples/prometheus` and `examples/grafana`, with a real Prometheus that scrapes a real cluster."""

from __future__ import annotations

import json
import re
import subprocess
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import NamedTuple

import pytest
import yaml

from tests.support.cluster import Cluster, eventually
from tests.support.documentation import ROOT
from tests.support.prometheus import ALERTS, EXAMPLES, PAGE, Prometheus, needs_prometheus, scraping
from tests.support.v3 import call

DASHBOARD = EXAMPLES / "grafana" / "etcdpy.json"
VARIABLES = {"$job": "etcd", "$__rate_interval": "1m"}
"""Grafana replaces them."""

LOST_MEMBERS = {"etcdMembersDown", "etcdInsufficientMembers", "etcdNoLeader"}


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with Cluster(3, tls=True) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def prometheus(cluster: Cluster) -> Iterator[Prometheus]:
    with scraping(cluster) as prometheus:
        yield prometheus


@needs_prometheus
def test_each_graph_of_the_dashboard_has_data(cluster: Cluster, prometheus: Prometheus) -> None:
    cluster.leader.put("/a", value="1")
    assert cluster.leader.get("/nope").status == 404
    for panel in json.loads(DASHBOARD.read_text())["panels"]:
        for target in panel["targets"]:
            expression = re.sub("|".join(map(re.escape, VARIABLES)), lambda found: VARIABLES[found[0]], target["expr"])
            call(cluster.leader, "kv/put", {"key": "a"})
            eventually(partial(prometheus.has_data, expression), f"data for {expression}")


class Case(NamedTuple):
    """The values of series, one each minute, and an alert that fires after an hour, or must not."""

    alert: str
    series: dict[str, str]
    severity: str = "warning"
    fires: bool = True


BUCKETS = ("0.1", "0.256", "0.512", "0.768", "1.024", "2.048", "+Inf")


def slow(name: str, seconds: float, labels: str = "") -> dict[str, str]:
    """A histogram with ten durations a minute, all a little below one of `BUCKETS`."""
    return {
        f'{name}_bucket{{job="etcd",instance="a",le="{bucket}"{labels}}}': f"0+{10 * (float(bucket) >= seconds)}x60"
        for bucket in BUCKETS
    }


def gauge(name: str, value: str, labels: str = "") -> dict[str, str]:
    return {f'{name}{{job="etcd",instance="a"{labels}}}': value}


CASES = [
    Case("etcdMembersDown", {'up{job="etcd",instance="a"}': "1x60", 'up{job="etcd",instance="b"}': "0x60"}),
    Case(
        "etcdInsufficientMembers",
        {f'up{{job="etcd",instance="{i}"}}': f"{int(i == 0)}x60" for i in range(3)},
        "critical",
    ),
    Case("etcdNoLeader", gauge("etcd_server_has_leader", "0x60"), "critical"),
    Case("etcdHighNumberOfLeaderChanges", gauge("etcd_server_leader_changes_seen_total", "0+1x60")),
    Case(
        "etcdHighNumberOfFailedHTTPRequests",
        gauge("etcd_http_failed_total", "0+2x60", ',method="PUT",code="500"')
        | gauge("etcd_http_received_total", "0+100x60", ',method="PUT"'),
    ),
    Case(
        "etcdHighNumberOfFailedGRPCRequests",
        gauge("grpc_server_handled_total", "0+2x60", ',grpc_method="Put",grpc_code="Unavailable"')
        | gauge("grpc_server_handled_total", "0+98x60", ',grpc_method="Put",grpc_code="OK"'),
    ),
    *(
        Case(
            "etcdHighNumberOfFailedGRPCRequests",
            gauge("grpc_server_handled_total", "0+2x60", f',grpc_method="{method}",grpc_code="{code}"'),
            fires=fires,
        )
        for method, code, fires in (
            ("Put", "DeadlineExceeded", True),
            ("Watch", "Unavailable", True),
            ("Watch", "DeadlineExceeded", False),
            ("Observe", "DeadlineExceeded", False),
            ("Lock", "DeadlineExceeded", False),
            ("Campaign", "DeadlineExceeded", False),
        )
    ),
    Case("etcdGRPCRequestsSlow", slow("grpc_server_handling_seconds", 0.2, ',grpc_service="etcdserverpb.KV"')),
    Case("etcdHTTPRequestsSlow", slow("etcd_http_successful_duration_seconds", 0.2, ',method="PUT"')),
    Case("etcdMemberCommunicationSlow", slow("etcd_network_peer_round_trip_time_seconds", 0.2, ',To="b"')),
    Case("etcdHighNumberOfFailedProposals", gauge("etcd_server_proposals_failed_total", "0+360x60")),
    Case("etcdHighFsyncDurations", slow("etcd_disk_wal_fsync_duration_seconds", 0.7)),
    Case("etcdHighFsyncDurations", slow("etcd_disk_wal_fsync_duration_seconds", 2.0), "critical"),
    Case(
        "etcdDatabaseQuotaLowSpace",
        gauge("etcd_mvcc_db_total_size_in_bytes", "96x60") | gauge("etcd_server_quota_backend_bytes", "100x60"),
        "critical",
    ),
    Case(
        "etcdExcessiveDatabaseGrowth",
        gauge("etcd_mvcc_db_total_size_in_bytes", "0+1x60") | gauge("etcd_server_quota_backend_bytes", "200x60"),
    ),
    Case("etcdpyCertificateExpires", gauge("etcdpy_certificate_expiry_timestamp_seconds", "1000000x60", ',file="a"')),
    Case("etcdpyFollowerBehind", gauge("etcdpy_follower_lag_entries", "6000x60", ',member="b"')),
    Case("etcdpyDiskSlow", gauge("etcdpy_disk_slow", "1x60")),
    Case("etcdpyDiskStalled", gauge("etcdpy_disk_pending_save_seconds", "6+60x60"), "critical"),
    Case("etcdpyExpiryLate", gauge("etcdpy_expiry_lag_seconds", "11x60")),
    Case("etcdpyMemberBusy", gauge("etcdpy_event_loop_lag_seconds", "0.6x60")),
    Case("etcdpyClocksDiffer", gauge("etcdpy_clock_difference_seconds", "-2x60", ',member="b"')),
    Case("etcdpyBackupForeignEndpoint", {'etcdpy_backup_foreign_endpoints{job="backup",instance="a"}': "1x60"}),
    Case("etcdpyBackupSeveralHistories", {'etcdpy_backup_histories{job="backup",instance="a"}': "2x60"}),
    Case("etcdpyBackupBehind", {'etcdpy_backup_lag_seconds{job="backup",instance="a"}': "61x60"}),
    Case("etcdpyBackupBehind", {'up{job="backup",instance="a"}': "0x60"}),
    Case("etcdpyDiskAlmostFull", gauge("etcdpy_disk_free_bytes", "1000000x60"), "critical"),
    Case("etcdpyDataCorrupt", gauge("etcd_debugging_server_alarms", "1x60", ',alarm_type="CORRUPT"'), "critical"),
    Case("etcdpyDamagedFiles", gauge("etcdpy_damaged_files_total", "0x30 1x30")),
    Case(
        "etcdpyDamagedFiles", gauge("etcdpy_damaged_files_total", "1x60") | gauge("process_start_time_seconds", "9x60")
    ),
    Case("etcdpyRegistrarNotReady", {'etcdpy_registrar_ready{job="registrar",instance="a"}': "1 0x60"}, "critical"),
    Case(
        "etcdpyRegistrarDown",
        {
            'etcdpy_registrar_ready{job="registrar",instance="a"}': "1",
            'up{job="registrar",instance="a"}': "1 0x60",
            'up{job="other",instance="a"}': "0x60",
        },
        "critical",
    ),
]


@needs_prometheus
def test_each_alert_fires_for_its_reason(tmp_path: Path) -> None:
    rules = [rule for group in yaml.safe_load(ALERTS.read_text())["groups"] for rule in group["rules"]]
    assert {(case.alert, case.severity) for case in CASES} == {
        (rule["alert"], rule["labels"]["severity"]) for rule in rules
    }
    tests = [
        {
            "name": f"{case.alert} {case.severity}",
            "interval": "1m",
            "input_series": [{"series": series, "values": values} for series, values in case.series.items()],
            "promql_expr_test": [
                {
                    "expr": f'count(ALERTS{{alertname="{case.alert}",severity="{case.severity}",alertstate="firing"}})',
                    "eval_time": "1h",
                    "exp_samples": [{"labels": "{}", "value": 1}] if case.fires else [],
                }
            ],
        }
        for case in CASES
    ]
    (tmp_path / "tests.yml").write_text(
        yaml.safe_dump({"rule_files": [str(ALERTS)], "evaluation_interval": "5m", "tests": tests})
    )
    ended = subprocess.run(["promtool", "test", "rules", str(tmp_path / "tests.yml")], capture_output=True, text=True)
    assert ended.returncode == 0, ended.stdout + ended.stderr


@needs_prometheus
def test_promtool_accepts_the_files() -> None:
    for kind, file in (("config", "prometheus.yml"), ("rules", "alerts.yml")):
        command = ["promtool", "check", kind, str(EXAMPLES / "prometheus" / file)]
        ended = subprocess.run(command, capture_output=True, text=True)
        assert ended.returncode == 0, ended.stdout + ended.stderr


def test_the_documentation_names_all_alerts_and_only_real_metrics(cluster: Cluster) -> None:
    chapter = (ROOT / PAGE).read_text().partition("\n## Prometheus\n")[2].partition("\n## ")[0]
    documented = set(re.findall(r"`(etcd[a-z_]*_[a-z_]+|process_[a-z_]+)`", chapter))
    shown = set(re.findall(r"^# TYPE (\S+)", cluster.leader.request("GET", "/metrics").body.decode(), re.MULTILINE))
    assert documented
    missing = set(re.findall(r"`(\w+)` is missing", chapter))
    assert documented - shown == missing
    explained = set(re.findall(r"`(etcd(?:py)?[A-Z]\w+)`", chapter))
    assert explained == {case.alert for case in CASES}


def test_a_test_causes_the_situation_of_each_alert() -> None:
    tests = Path(__file__).read_text() + (ROOT / "tests" / "faults" / "test_alerts.py").read_text()
    expected = re.findall(r'"(etcd\w+)"', "".join(re.findall(r"\.expect\(([^)]*)", tests)))
    assert {*expected, *LOST_MEMBERS} == {case.alert for case in CASES}


@needs_prometheus
def test_alerts_fire_for_a_deleted_file_and_the_alarm_corrupt(cluster: Cluster, prometheus: Prometheus) -> None:
    assert not prometheus.firing() & {"etcdpyDamagedFiles", "etcdpyDataCorrupt"}
    max(cluster.leader.data_dir.glob("member/wal/*.wal")).unlink()
    call(cluster.leader, "maintenance/alarm", {"action": "ACTIVATE", "memberID": 1, "alarm": "CORRUPT"})
    prometheus.expect("etcdpyDamagedFiles", "etcdpyDataCorrupt")
    call(cluster.leader, "maintenance/alarm", {"action": "DEACTIVATE", "memberID": 1, "alarm": "CORRUPT"})


@needs_prometheus
def test_the_right_alerts_fire_when_members_are_killed(cluster: Cluster, prometheus: Prometheus) -> None:
    """The last test with this cluster."""
    first, second = cluster.followers
    eventually(lambda: not prometheus.firing() & LOST_MEMBERS, "end of all alerts")
    first.kill()
    eventually(lambda: prometheus.firing() & LOST_MEMBERS == {"etcdMembersDown"}, "alert about a killed member")
    second.kill()
    prometheus.expect(*LOST_MEMBERS)
