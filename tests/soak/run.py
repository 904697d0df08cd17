"""Samples a deployment for the time of a run, and restarts its last member now and then."""

from __future__ import annotations

import signal
import subprocess
import time
from collections import defaultdict
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress
from typing import Final

from etcdpy.client import EtcdError, v3
from tests.soak.deployment import FIRST_AGENT, IDLE_AGENT, START_SECONDS, Deployment
from tests.soak.sampling import peak_memory, sample
from tests.soak.verdict import WINDOWS, Load, Peaks, Record, judge_log
from tests.support.named_hosts import NamedMember

SAMPLE_SECONDS: Final = 2.0
SHORTEST_LIFE_SECONDS: Final = 60.0
"""With shorter windows, the member restarts only once: on a busy machine, it would be away for most of the time."""


class Run:
    """The member restarts at the beginning of each of the verdict's windows. So all windows have the same events, and
    the verdict compares its lives with each other. The other members run from the beginning to the end."""

    def __init__(self, deployment: Deployment, seconds: float) -> None:
        self.failures: list[str] = []
        self.restarts = 0
        self._deployment = deployment
        self._seconds = seconds
        self._restarted = deployment.cluster.members[-1]
        self._figures = {process.name: defaultdict(list) for process in deployment.judged}
        self._db_size = 0
        self._peak_memory = {member.name: 0 for member in deployment.cluster.members}
        self._idle_memory = 0
        self._loads: dict[str, Load] = {}
        self._began = time.monotonic()

    @property
    def record(self) -> Record:
        peaks = {name: Peaks(self._db_size, memory) for name, memory in self._peak_memory.items()}
        restarted = [self._restarted.name] if self.restarts > 1 else []
        return Record(self._seconds, self._figures, peaks, self._loads, restarted, self._idle_memory)

    @property
    def elapsed(self) -> float:
        return time.monotonic() - self._began

    def execute(self, tell) -> None:
        """Ends early if a process does. Requests have threads of their own, so that they delay no sample."""
        with self._deployment.cluster.client_v3(discover=False) as client, ThreadPoolExecutor(2) as threads:
            window, windows = self._seconds / WINDOWS, 1
            restart: Future[None] | None = None
            asking = threads.submit(self._ask_db_size, client)
            while self.elapsed < self._seconds and not self.failures:
                if restart and restart.done():
                    restart = restart.result()
                if not restart and self.elapsed >= windows * window:
                    windows += 1
                    tell(self)
                    if not self.restarts or window >= SHORTEST_LIFE_SECONDS:
                        self.restarts += 1
                        restart = threads.submit(self._restart, self._restarted)
                if asking.done():
                    asking.result()
                    asking = threads.submit(self._ask_db_size, client)
                self._sample(absent=self._restarted if restart else None)
                time.sleep(SAMPLE_SECONDS)
        for process in self._deployment.processes:
            self.failures += judge_log(process.name, process.log_text)
            if process.name == FIRST_AGENT and process.log_text.count("member started") > 1:
                self.failures.append(f"{process.name} had to restart its member")

    def _sample(self, absent: NamedMember | None) -> None:
        at = self.elapsed
        for process in self._deployment.processes:
            if process is absent:
                continue
            if not process.is_running:
                self.failures.append(f"{process.name} has ended after {at:.0f} s")
            elif process.name in self._figures:
                for figure, value in sample(process.pid, self._deployment.folder(process)).items():
                    self._figures[process.name][figure].append((at, value))
        for member in self._deployment.cluster.members:
            self._peak_memory[member.name] = max(self._peak_memory[member.name], peak_memory(member.pid))
        if idle := self._deployment.agents.get(IDLE_AGENT):
            self._idle_memory = max(self._idle_memory, peak_memory(idle.pid))
        for name, (rate, done, _) in self._deployment.loads().items():
            self._loads.setdefault(name, Load(rate, [])).done.append((at, done))

    def _restart(self, member: NamedMember) -> None:
        try:
            member.send(signal.SIGTERM)
            if code := member.wait(START_SECONDS):
                self.failures.append(f"{member.name} has stopped with the exit code {code}")
            member.start()
            self._deployment.wait_for(member, lambda: member.ask("/health"))
        except (RuntimeError, TimeoutError, subprocess.TimeoutExpired) as error:
            self.failures.append(f"the restart of {member.name} has failed: {error}")

    def _ask_db_size(self, client: v3.Client) -> None:
        with suppress(EtcdError):
            self._db_size = max(self._db_size, client.call("Maintenance.Status")["dbSize"])
