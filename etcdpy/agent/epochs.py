"""Keeps a restore from leaving two clusters behind.

A restore creates a new cluster with the old CA. Server hosts that were down at the time still hold the old data, and
may even form a quorum. So each restore starts an *epoch* with a higher number, and server hosts state their epoch in
every `hello`. A host that finds a higher one at a host of its cluster, or at `--join`, stops its member, sets its data
aside, and joins as a learner.

For example, A, B and C are down, and the backup is restored on D, at a new address. D keeps calling them
(`server_host/announcing.py`). B and C return, hear that call, and keep their members stopped
(`server_host/later_restore.py`). The operator restarts B with `--join D`. Then B follows D, and C follows B.

Saving `agent.json` commits the change of epoch. `finish_entering` then moves the data, also after a crash."""

from __future__ import annotations

import logging
import time
from collections.abc import Iterable
from dataclasses import replace
from pathlib import Path

from etcdpy.agent.directory import Directory, Role, State
from etcdpy.agent.errors import Superseded
from etcdpy.agent.trust import credentials
from etcdpy.agent.trust.entries import read_hosts

log = logging.getLogger(__name__)


def next_epoch(known: Iterable[int]) -> int:
    """Choose the number of a new epoch. The clock orders two restores that know nothing of each other."""
    return max(time.time_ns() // 1000, max(known, default=0) + 1)


def server_ids(directory: Directory, state: State) -> set[str]:
    """Return the ids of all hosts that may hold a member's data, as far as this server host knows."""
    listed = {host.id for host in read_hosts(directory.roster) if host.is_present and host.address in state.others}
    return {credentials.own_id(directory), *listed, *state.peers.values(), *state.superseded}


def restored_data(directory: Directory, epoch: int) -> Path:
    """Return where a restore prepares the data of this epoch."""
    return directory.restoring / f"data-{epoch}"


def rejoin(directory: Directory, state: State, news: Superseded) -> State:
    """Make this server host a learner of the restored cluster. Its member must not be running."""
    others = sorted(server_ids(directory, state) - {credentials.own_id(directory)})
    state = replace(state, role=Role.LEARNER, voters=news.voters, learners=[], peers={}, former_address="")
    state = replace(state, epoch=news.epoch, is_entering_epoch=True, superseded=others)
    directory.save(state)
    log.warning("%s. This host's member rejoins it", news)
    finish_entering(directory, state)
    return state


def finish_entering(directory: Directory, state: State) -> Path | None:
    """Complete a committed change of epoch, and discard any other. Returns where it has moved the old data."""
    aside = None
    if state.is_entering_epoch:
        restored = restored_data(directory, state.epoch)
        if (state.role is Role.LEARNER or restored.exists()) and (aside := directory.set_data_aside()):
            log.info("the member's previous data is now in %s", aside)
        if restored.exists():
            directory.install_data(restored)
        state.is_entering_epoch = False
        directory.save(state)
    directory.drop_restoring()
    return aside
