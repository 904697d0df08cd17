"""The promise that one client takes nothing from the others, for one draw of noise."""

from __future__ import annotations

from typing import Final

from bench.noise.calls import KINDS, Sizes
from bench.noise.others import SHARED_LOSS
from bench.noise.trial import Latency, Seen
from tests.jepsen.verdict import PASSED, Verdict, violated

WAIT_MS: Final = 100
GROWTH_BYTES: Final = 400 << 20
COPIES: Final = 2
"""What a client writes may also be in memory: in the store, and in the log."""
FROZEN_MS: Final = 500
"""After a stall of the machine of half an election timeout, an election or a lost lease proves nothing."""
LEAST_REQUESTS: Final = 10
BULK: Final = ("txn-", "lease-renew", "unknown-fields")
"""A burst of these has 100,000 operations or fields and more. A renewal on the same connection waits behind them."""
BULK_WATCHES: Final = 100_000
CROWD: Final = 100
"""Among so many busy connections, the turns of one can be seconds apart."""


def promise_kept(seen: Seen) -> Verdict:
    """The reason does not name the draw."""
    losses = [loss for loss in seen.losses if loss != SHARED_LOSS or not _is_bulk(seen)]
    timely = [
        *([f"{seen.elections} elections"] if seen.elections else []),
        *([f"lost {', '.join(losses)}"] if losses else []),
        *([f"{len(seen.failures)} failures, first {seen.failures[0]}"] if seen.failures else []),
        *(["the keep-alive stream on the shared connection has ended"] if seen.noise.keep_alives > 1 else []),
    ]
    is_frozen = seen.longest_stall_ms >= FROZEN_MS
    broken = [*([] if is_frozen else timely), *_events(seen), *_memory(seen)]
    if not (is_frozen and timely):
        broken += _latency(seen)
    if broken:
        return violated("; ".join(broken))
    if timely:
        return Verdict("void", f"the machine stalled for {seen.longest_stall_ms:.0f} ms: {'; '.join(timely)}")
    if not seen.noise.sent_bytes or len(seen.latencies) < LEAST_REQUESTS:
        return Verdict("void", f"{seen.noise.sent_bytes} bytes of noise, {len(seen.latencies)} small requests")
    return PASSED


def slowest(seen: Seen) -> Latency:
    """Without the machine's part."""
    return max(seen.latencies, key=lambda one: one.ms - one.machine_ms, default=Latency("no request", 0, 0))


def _is_bulk(seen: Seen) -> bool:
    if seen.draw.rpc in ("watch-many", "watch-old"):
        return seen.draw.connections >= CROWD and seen.noise.calls * Sizes(seen.draw.size).watches >= BULK_WATCHES
    return seen.draw.rpc.startswith(BULK)


def _latency(seen: Seen) -> list[str]:
    one, command_ms = slowest(seen), KINDS[seen.draw.rpc].command_ms
    if one.ms <= WAIT_MS + command_ms + one.machine_ms:
        return []
    allowed = f"{WAIT_MS} + {command_ms} for a command + {one.machine_ms:.0f} for the machine"
    return [f"a {one.what} took {one.ms:.0f} ms, allowed {allowed}"]


def _events(seen: Seen) -> list[str]:
    return [f"{seen.wrong_events} events missing, repeated or out of order"] if seen.wrong_events else []


def _memory(seen: Seen) -> list[str]:
    allowed = GROWTH_BYTES + COPIES * seen.noise.written_bytes
    if seen.growth_bytes <= allowed:
        return []
    return [f"a member grew by {seen.growth_bytes >> 20} MiB, allowed {allowed >> 20}"]
