"""The state machine: jobs in a SQLite file.

A job is `waiting`, then `claimed` by a worker for some time, and then `done`. If the time runs out, it waits again. So
each job is done at least once, and `attempt` tells a late worker from the present one.

This is the program's second release. The first one put a job back without end. Now a job is `failed` after three
attempts, and the new command `retry` gives it another one. Old logs keep their meaning through `position.version`.
"""

from __future__ import annotations

import json
import sqlite3
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from typing import Any

import cluster

SCHEMA = """
    PRAGMA journal_mode = WAL;    -- a reader keeps its view while commands are applied, which `freeze` needs
    PRAGMA synchronous = NORMAL;  -- commits need no fsync, because each start rebuilds the table from Raft's files
    CREATE TABLE IF NOT EXISTS jobs (
        number INTEGER PRIMARY KEY,
        id TEXT NOT NULL UNIQUE,
        payload TEXT NOT NULL,
        state TEXT NOT NULL DEFAULT 'waiting',
        attempt INTEGER NOT NULL DEFAULT 0,
        deadline_ns INTEGER NOT NULL DEFAULT 0
    );
    CREATE INDEX IF NOT EXISTS by_state ON jobs (state, number);
"""
SHOWN = "SELECT id, payload, state, attempt FROM jobs"
EXPIRED = "state = 'claimed' AND deadline_ns <= ?"
ROWS_PER_PIECE = 100
MAX_ATTEMPTS = 3
"""Like any rule of `apply`, it may change only with a new version."""

VERSION = "0.2"

Job = dict[str, Any]


def since(command: Sequence[Any]) -> str:
    """The first version that knows the command. It is refused until all members have that."""
    return "0.2" if command[0] == "retry" else "0.1"


class Conflict(Exception):
    """A refused command. `apply` yields it, and `propose` raises it."""


class Jobs:
    def __init__(self, path: Path) -> None:
        self._path = path
        self._db = sqlite3.connect(path)
        self._db.row_factory = sqlite3.Row
        self._db.executescript(SCHEMA)

    def close(self) -> None:
        self._db.close()

    # Reads

    def get(self, id_: str) -> Job | None:
        row = self._db.execute(f"{SHOWN} WHERE id = ?", (id_,)).fetchone()
        return dict(row) if row else None

    def counts(self) -> dict[str, int]:
        return dict(self._db.execute("SELECT state, count(*) FROM jobs GROUP BY state").fetchall())

    def has_expired_claims(self, now_ns: int) -> bool:
        return self._db.execute(f"SELECT 1 FROM jobs WHERE {EXPIRED}", (now_ns,)).fetchone() is not None

    def digest(self) -> str:
        """Sums are much quicker than a hash of all rows, and show a job that is missing, or in another state."""
        query = "SELECT state, count(*), sum(number), sum(number * attempt) FROM jobs GROUP BY state ORDER BY state"
        return json.dumps([tuple(row) for row in self._db.execute(query)])

    # Commands. Their only clock is `position.now_ns`, and each query has a defined order.

    def apply(self, commands: Sequence[Any], position: cluster.Position) -> list[Any]:
        with self._db:
            return [getattr(self, f"_{name}")(position, *arguments) for name, *arguments in commands]

    def _add(self, position: cluster.Position, id_: str, payload: str) -> Job | Conflict:
        """The client chooses the id, so it can retry after a timeout."""
        self._db.execute("INSERT OR IGNORE INTO jobs (id, payload) VALUES (?, ?)", (id_, payload))
        job = self.get(id_)
        return job if job and job["payload"] == payload else Conflict(f"job {id_!r} exists with another payload")

    def _claim(self, position: cluster.Position, seconds: int) -> Job | None:
        oldest = self._db.execute("SELECT id FROM jobs WHERE state = 'waiting' ORDER BY number LIMIT 1").fetchone()
        if oldest is None:
            return None
        self._db.execute(
            "UPDATE jobs SET state = 'claimed', attempt = attempt + 1, deadline_ns = ? WHERE id = ?",
            (position.now_ns + seconds * 10**9, oldest["id"]),
        )
        return self.get(oldest["id"])

    def _finish(self, position: cluster.Position, id_: str, attempt: int) -> Job | Conflict | None:
        query = "UPDATE jobs SET state = 'done' WHERE id = ? AND attempt = ? AND state IN ('claimed', 'done')"
        if not self._db.execute(query, (id_, attempt)).rowcount:
            return Conflict(f"job {id_!r} has no claim with attempt {attempt}")
        return self.get(id_)

    def _requeue(self, position: cluster.Position, term: int) -> int:
        """The term is a fencing token: the command of a deposed leader has no effect."""
        if term != position.raft_term:
            return 0
        if position.version >= cluster.Version(0, 2):
            query = f"UPDATE jobs SET state = 'failed' WHERE {EXPIRED} AND attempt >= ?"
            self._db.execute(query, (position.now_ns, MAX_ATTEMPTS))
        return self._db.execute(f"UPDATE jobs SET state = 'waiting' WHERE {EXPIRED}", (position.now_ns,)).rowcount

    def _retry(self, position: cluster.Position, id_: str) -> Job | Conflict | None:
        if not self._db.execute("UPDATE jobs SET state = 'waiting' WHERE id = ? AND state = 'failed'", (id_,)).rowcount:
            return Conflict(f"job {id_!r} has not failed")
        return self.get(id_)

    # Snapshots

    def dump(self) -> Iterator[bytes]:
        return _pieces(self._db.execute("SELECT * FROM jobs"))

    def freeze(self) -> FrozenJobs:
        return FrozenJobs(self._path)

    def load(self, pieces: Iterable[bytes]) -> None:
        """After a restart, the file still has the commands that are about to be applied again. So all rows must go."""
        with self._db:
            self._db.execute("DELETE FROM jobs")
            for piece in pieces:
                self._db.executemany("INSERT INTO jobs VALUES (?, ?, ?, ?, ?, ?)", json.loads(piece))


class FrozenJobs:
    """A read transaction, so the member serves requests while it writes a snapshot."""

    def __init__(self, path: Path) -> None:
        self._db = sqlite3.connect(path)
        self._db.execute("BEGIN")
        self._rows = self._db.execute("SELECT * FROM jobs")  # the first read fixes the view, not BEGIN

    def dump(self) -> Iterator[bytes]:
        return _pieces(self._rows)

    def close(self) -> None:
        self._db.close()


def _pieces(rows: sqlite3.Cursor) -> Iterator[bytes]:
    while some := rows.fetchmany(ROWS_PER_PIECE):
        yield json.dumps([tuple(row) for row in some]).encode()
