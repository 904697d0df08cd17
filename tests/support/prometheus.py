"""A real Prometheus with the files in `examples/prometheus`."""

from __future__ import annotations

import http.client
import json
import re
import shutil
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

import pytest
import yaml

from etcdpy.testing.process import Process
from tests.support.cluster import HOST, Cluster, eventually, reserved_ports
from tests.support.documentation import ROOT, examples

EXAMPLES = ROOT / "examples"
PAGE = "docs/run/monitoring.md"
ALERTS = EXAMPLES / "prometheus" / "alerts.yml"

needs_prometheus = pytest.mark.skipif(not shutil.which("promtool"), reason="needs Debian's package prometheus")


class Prometheus(Process):
    """Scrapes the cluster every second, with the configuration in `examples/prometheus`. Its alerts fire without a
    delay. `jobs` has the ports of other programs."""

    def __init__(self, directory: Path, port: int, cluster: Cluster, jobs: dict[str, int]) -> None:
        super().__init__("prometheus", directory)
        self._port = port
        self._targets = len(cluster.members) + len(jobs)
        config = yaml.safe_load((EXAMPLES / "prometheus" / "prometheus.yml").read_text().replace("15s", "1s"))
        etcd = config["scrape_configs"][0]
        etcd["static_configs"] = [{"targets": [f"{HOST}:{member.port}" for member in cluster.members]}]
        etcd |= {"tls_config": {"ca_file": str(cluster.ca)}} if cluster.ca else {"tls_config": {}, "scheme": "http"}
        config["scrape_configs"][1:] = [
            {"job_name": name, "static_configs": [{"targets": [f"{HOST}:{jobs[name]}"]}]} for name in jobs
        ]
        (directory / "prometheus.yml").write_text(yaml.safe_dump(config))
        (directory / "alerts.yml").write_text(re.sub(r"\bfor: \d+m", "for: 0s", ALERTS.read_text()))
        (example,) = examples(PAGE, "sh", chapter="Prometheus")
        example = example.replace("/tmp/prometheus", "DATA").replace("examples/prometheus", str(directory))
        self.command = [*example.replace("DATA", f"{directory}/data").split(), f"--web.listen-address={HOST}:{port}"]

    def query(self, expression: str) -> list[Any]:
        """The series that have a value now."""
        found: list[Any] = self._ask(f"query?{urlencode({'query': expression})}")["result"]
        return found

    def has_data(self, expression: str) -> bool:
        return bool(self.query(expression))

    def firing(self, severity: str = ".*") -> set[str]:
        found = self.query(f'ALERTS{{alertstate="firing",severity=~"{severity}"}}')
        return {one["metric"]["alertname"] for one in found}

    def expect(self, *alerts: str, cause: Callable[[], object] = bool) -> None:
        """Repeats `cause` until all these alerts fire. A busy machine can cause others."""
        deadline = time.monotonic() + 90
        while silent := set(alerts) - self.firing():
            assert time.monotonic() < deadline, f"these alerts don't fire: {silent}"
            cause()
            time.sleep(0.1)

    def _ask(self, path: str) -> Any:
        """Raises OSError while it is starting."""
        with closing(http.client.HTTPConnection(HOST, self._port, timeout=10)) as connection:
            connection.request("GET", f"/api/v1/{path}")
            response = connection.getresponse()
            if response.status == 503:
                raise OSError("Prometheus is not ready")
            answer = json.load(response)
        assert answer["status"] == "success", answer
        return answer["data"]

    @property
    def is_ready(self) -> bool:
        """Whether it has scraped all targets."""
        assert self.is_running, self.log_text
        try:
            return len(self.query("up == 1")) == self._targets
        except OSError:
            return False


@contextmanager
def scraping(cluster: Cluster, **jobs: int) -> Iterator[Prometheus]:
    with reserved_ports(1) as (port,):
        prometheus = Prometheus(cluster.directory, port, cluster, jobs)
        prometheus.start()
        try:
            eventually(lambda: prometheus.is_ready, "scrape of all targets")
            yield prometheus
        finally:
            prometheus.kill()
