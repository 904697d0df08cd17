"""One run: a cluster, users, faults, a history, and verdicts."""

from __future__ import annotations

import asyncio
import itertools
import json
import random
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Final, NamedTuple

from tests.jepsen.at_rest import AtRest
from tests.jepsen.bug import BUGS, plant
from tests.jepsen.checks import judge
from tests.jepsen.checks.members import judge_members
from tests.jepsen.client import Client
from tests.jepsen.cluster import Cluster
from tests.jepsen.exits import Exit, unexplained_exit, watch_exits
from tests.jepsen.fault import Fault
from tests.jepsen.history import History, Recorder, read_history
from tests.jepsen.leftovers import create_accounts, save_logs, save_states
from tests.jepsen.nemesis import Nemesis
from tests.jepsen.proof import judge_proof
from tests.jepsen.remote import Remote
from tests.jepsen.report import write_report
from tests.jepsen.restores import Restores
from tests.jepsen.verdict import PASSED, Conclusion, Verdict, worst
from tests.jepsen.workload import User, Workload
from tests.support.cluster import Member

THINK_SECONDS: Final = 0.05
"""The longest pause between two steps of a user. Without pauses, the 1,000 events that members keep for watches would
be over before a member restarts."""
FINISH_SECONDS: Final = 60.0
PROGRESS_SECONDS: Final = 0.5


class Plan(NamedTuple):
    seed: int
    seconds: float
    members: int
    workloads: Mapping[str, Workload]
    faults: Sequence[Fault]
    command: str
    """The command that repeats the run."""
    least: Mapping[str, int] = {}
    """The least operations with a known outcome, by workload, if a run needs more than usual."""
    bug: str | None = None
    """A known bug that all members have, or all programs with our client."""


Show = Callable[[str], None]
"""Shows the progress."""


def execute(plan: Plan, directory: Path, show: Show) -> dict[str, Verdict]:
    """Writes the history and the verdicts into the directory."""
    directory.mkdir(parents=True)
    with ExitStack() as resources:
        cluster = resources.enter_context(
            Cluster(
                plan.members,
                toxiproxy=any(fault.needs_toxiproxy for fault in plan.faults),
                disks=any(fault.needs_disks for fault in plan.faults),
                hosts=any(fault.needs_hosts for fault in plan.faults),
            )
        )
        if plan.bug in BUGS:
            plant(plan.bug, cluster.members)
        for fault in plan.faults:
            fault.prepare(cluster)
        resources.callback(save_logs, cluster.members, directory / "members")
        problem = _start(cluster)
        if not problem:
            at_rest = AtRest(cluster.members)
            create_accounts(cluster.members[0])
        recorder = Recorder(directory / "history.jsonl")
        resources.callback(recorder.close)
        names = [member.name for member in cluster.members]
        recorder.nemesis("run", seed=plan.seed, command=plan.command, members=names, began=time.time_ns())
        restores = None
        if all(fault.allows_backup for fault in plan.faults):
            restores = Restores(cluster, plan.seed, plan.seconds)
            resources.callback(restores.close)
        exits: list[Exit] = []
        problem = problem or asyncio.run(_Run(plan, cluster, recorder, show, exits).live())
        save_states(cluster.members, directory / "members")
        backup = {"backup: restores": restores.verdict()} if restores and not problem else {}
        show("waiting until all members are at rest")
        rest = Verdict("void", "the members are not healthy") if problem else at_rest.verdict()
    show("checking the history")
    history = read_history(directory / "history.jsonl")
    verdicts = _judge(plan, history, directory / "members") | backup
    problem = problem or unexplained_exit(exits, history.faults)
    verdicts["members: healthy"] = Verdict("violated", problem) if problem else PASSED
    verdicts["members: at rest"] = rest
    write_verdicts(directory / "verdicts.json", verdicts)
    write_report(directory / "report.html", history, verdicts)
    return verdicts


def _start(cluster: Cluster) -> str:
    """Starts the members that don't run, and waits for all. Returns the reason if they don't become healthy."""
    try:
        cluster.start()
    except (RuntimeError, TimeoutError) as error:
        lines = str(error).splitlines()  # the last ones are from the member's log
        return " ".join([lines[0], *lines[1:][-1:]])
    return ""


def _judge(plan: Plan, history: History, members: Path) -> dict[str, Verdict]:
    return {
        **{f"{name}: {check}": v for name in plan.workloads for check, v in judge(history, name).items()},
        **{check: verdict for fault in plan.faults for check, verdict in fault.verdicts().items()},
        **judge_members(members),
        **judge_proof(history, plan.workloads, plan.faults, plan.least),
    }


def write_verdicts(path: Path, verdicts: dict[str, Verdict]) -> Conclusion:
    conclusion = worst(verdicts.values())
    checks = {name: verdict.conclusion for name, verdict in verdicts.items()}
    path.write_text(json.dumps({"verdict": conclusion, "checks": checks}, indent=2) + "\n")
    return conclusion


class _Run:
    def __init__(self, plan: Plan, cluster: Cluster, recorder: Recorder, show: Show, exits: list[Exit]) -> None:
        self._plan = plan
        self._cluster = cluster
        self._recorder = recorder
        self._show = show
        self._draw = random.Random(plan.seed)
        self._exits = exits
        self._is_over = False
        self._nemesis = Nemesis(plan.faults, cluster, recorder)

    async def live(self) -> str:
        """Users work while faults come and go. When the cluster has recovered, they read what is left. Returns the
        reason if it does not recover."""
        bug = None if self._plan.bug in BUGS else self._plan.bug
        users = [
            (
                user,
                Client(
                    self._recorder, member.name, member.address, member.port, Remote(self._endpoints_from(member), bug)
                ),
            )
            for make_users in self._plan.workloads.values()
            for user, member in zip(make_users(), itertools.cycle(self._cluster.members), strict=False)
        ]
        try:
            await self._work_under_faults(users)
            self._show("waiting until all members are healthy")
            return await asyncio.to_thread(_start, self._cluster) or await self._finish(users)
        finally:
            for _, client in users:
                client.close()

    def _endpoints_from(self, first: Member) -> list[str]:
        return sorted(self._cluster.endpoints, key=lambda endpoint: endpoint != first.endpoint)

    async def _work_under_faults(self, users: Sequence[tuple[User, Client]]) -> None:
        async with asyncio.TaskGroup() as tasks:
            for user, client in users:
                tasks.create_task(self._work(user, client, random.Random(self._draw.random())))
            watchers = [self._show_progress(), watch_exits(self._cluster.members, self._recorder, self._exits)]
            background = [tasks.create_task(watcher) for watcher in watchers]
            await self._nemesis.run(self._plan.seconds, random.Random(self._draw.random()))
            self._is_over = True
            for task in background:
                task.cancel()

    async def _work(self, user: User, client: Client, draw: random.Random) -> None:
        while not self._is_over:
            await user.step(client, draw)
            await asyncio.sleep(draw.uniform(0, THINK_SECONDS))

    async def _finish(self, users: Sequence[tuple[User, Client]]) -> str:
        self._show("reading what is left")
        try:
            async with asyncio.timeout(FINISH_SECONDS):
                await asyncio.gather(*(user.finish(client) for user, client in users))
        except TimeoutError:
            return f"the last operations took more than {FINISH_SECONDS:g} s"
        return ""

    async def _show_progress(self) -> None:
        began = time.monotonic()
        while True:
            seconds = time.monotonic() - began
            faults = ", ".join(self._nemesis.in_force.values()) or "no fault"
            self._show(
                f"{seconds:.0f} of {self._plan.seconds:.0f} s, {self._recorder.lines // 2:,} operations, {faults}"
            )
            await asyncio.sleep(PROGRESS_SECONDS)
