"""`snapshot follow` runs beside the faults, and is killed at times. A restore to a random revision must have the keys
that the cluster has shown at this revision."""

from __future__ import annotations

import os
import random
import threading
from collections.abc import Iterable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

from etcdpy.client.errors import EtcdError
from etcdpy.recovery.archive.folder import Survey
from etcdpy.recovery.archive.recovery import Until, load_archive
from etcdpy.recovery.snapshot_file import no_progress
from etcdpy.testing import Cluster
from tests.jepsen.verdict import Verdict, violated
from tests.support.follow import Follow

SAMPLES: Final = 6
REVISIONS_BACK: Final = 20
"""The newest revision is nearly always the last one of its entry."""


class Restores:
    def __init__(self, cluster: Cluster, seed: int, seconds: float) -> None:
        self._cluster = cluster
        self._draw = random.Random(seed)
        self._seconds = seconds
        self._follow = Follow(cluster.endpoints, cluster.directory)
        self._seen: dict[int, dict[bytes, int]] = {}
        self._is_over = threading.Event()
        self._thread = threading.Thread(target=self._run)
        self._follow.start()
        self._thread.start()

    def close(self) -> None:
        self._is_over.set()
        self._thread.join()
        self._follow.kill()

    def _run(self) -> None:
        for number in range(SAMPLES):
            if self._is_over.wait(self._draw.uniform(0, 2 * self._seconds / SAMPLES)):
                return
            self._sample(self._draw.randrange(REVISIONS_BACK), timeout=3)
            if number == SAMPLES // 2 and self._follow.is_running:
                self._follow.kill()
                self._follow.start()

    def _sample(self, back: int, timeout: float) -> None:
        with suppress(EtcdError), self._cluster.client_v3(timeout=timeout) as etcd:
            revision = max(etcd.get_prefix("nothing").revision - back, 1)
            self._seen[revision] = digests(etcd.get_prefix("", revision=revision))

    def verdict(self) -> Verdict:
        """Call it when the members are healthy. It ends the backup."""
        self._is_over.set()
        self._thread.join()
        if not self._follow.is_running or "Traceback" in self._follow.log_text:
            return violated(f"`snapshot follow` has failed: {self._follow.log_text[-300:]}")
        try:
            self._follow.catch_up()
            self._sample(0, timeout=30)
            self._follow.catch_up()
        except TimeoutError:
            return violated(f"the backup stays behind: {self._follow.log_text[-300:]}")
        finally:
            self.close()
        if "another history" in self._follow.log_text:
            return violated("the backup has seen two histories")
        return judge_restores(self._follow.folder, self._seen)


def digests(items: Iterable[Any]) -> dict[bytes, int]:
    """Takes the client's items, or the store's records."""
    return {os.fsencode(i.key): hash((i.value, i.create_revision, i.mod_revision, i.version, i.lease)) for i in items}


def judge_restores(folder: Path, seen: Mapping[int, dict[bytes, int]]) -> Verdict:
    survey, count = Survey(folder, verifies=True), 0
    if survey.damage:
        return violated(survey.damage[0])
    if max(seen, default=0) > max((span.last_revision for span in survey.spans), default=0):
        return violated(f"the backup lacks the newest revision, {max(seen)}")
    for span in survey.spans:
        for revision in (one for one in seen if span.first.revision <= one <= span.last_revision):
            state = load_archive(
                span.timeline, Until(revision=revision), bump_revision=0, progress=no_progress, tell=str
            )
            if wrong := digests(state.v3.store.keys.living.values()).items() ^ seen[revision].items():
                return violated(f"at revision {revision}, the key {min(wrong)[0]!r} differs from the cluster's")
            count += 1
    return Verdict("passed" if count else "void", f"{count} revisions, {len(survey.spans) - 1} gaps")
