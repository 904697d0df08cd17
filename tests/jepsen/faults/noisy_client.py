"""One client sends as much as it can, while others hold leases and locks, watch and write. `bench/noise` has both."""

from __future__ import annotations

import asyncio
import functools
import random
from collections.abc import Callable
from typing import Any, ClassVar, Final

from cryptography.hazmat.primitives.asymmetric import rsa
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from bench.errors import BenchError
from bench.noise import draws
from bench.noise.draws import Draw
from bench.noise.trial import SECONDS, Seen, Target, trial
from etcdpy.testing.certificates import issue_certificates
from tests.jepsen.checks.noise import promise_kept
from tests.jepsen.cluster import FLAGS, Cluster
from tests.jepsen.fault import Fault, value_of
from tests.jepsen.verdict import Verdict
from tests.support import cluster as support

REPEAT: Final = "python -m tests.jepsen.noise"


class NoisyClient(Fault):
    """It needs runs of its own: another fault would cause elections, and it turns v3's authentication on and off."""

    name: ClassVar[str] = "noisy-client"
    allows_backup = False
    effect: ClassVar[str] = "a response to the noisy client"
    _draw: Draw

    def __init__(self, tokens: str = "simple") -> None:
        super().__init__()
        self._tokens = tokens
        self._verdicts: dict[str, Verdict] = {}

    def prepare(self, cluster: Cluster) -> None:
        """The promise is for members with their default flags."""
        for member in cluster.members:
            member.command = [word for word in member.command if word not in FLAGS]
        equip(cluster, self._tokens, has_tls=True)

    async def start(self, cluster: Cluster, draw: random.Random) -> dict[str, Any]:
        self._draw = draws.draw(draw, {"tokens": self._tokens})
        return value_of(cluster.members, shape=str(self._draw))

    async def observe(self, cluster: Cluster) -> None:
        try:
            seen = await asyncio.to_thread(try_on, cluster, self._draw, SECONDS)
        except (BenchError, OSError) as error:
            verdict = Verdict("void", f"before the noise: {error}")
        else:
            verdict = promise_kept(seen)
            self.had_effect |= seen.noise.received_bytes > 0
        self._verdicts[f"{self.name} {len(self._verdicts) + 1}, `{REPEAT} {self._draw}`"] = verdict

    async def stop(self, cluster: Cluster) -> None:
        """The noise has ended by itself."""

    def verdicts(self) -> dict[str, Verdict]:
        return self._verdicts


def equip(cluster: support.Cluster, tokens: str, *, has_tls: bool) -> None:
    """Before the members start. With TLS, their client ports serve both HTTP and HTTPS."""
    flags = []
    if has_tls:
        flags += [flag for flag in issue_certificates(cluster.directory, [support.HOST]) if "--peer" not in flag]
    if tokens == "jwt":
        key = cluster.directory / "jwt.pem"
        key.write_bytes(_signing_key())
        flags.append(f"--auth-token=jwt,priv-key={key},sign-method=RS256")
    for member in cluster.members:
        member.command += flags
        if has_tls:
            urls = member.command.index(f"--listen-client-urls={member.endpoint}")
            member.command[urls] += f",https://{support.HOST}:{member.port}"


@functools.cache
def _signing_key() -> bytes:
    """The slowest of the usual kinds."""
    return rsa.generate_private_key(65537, 4096).private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())


def try_on(cluster: support.Cluster, draw: Draw, seconds: float, when_gone: Callable[[], object] = bool) -> Seen:
    leader = cluster.leader
    members = sorted(cluster.members, key=lambda member: member is not leader)
    return trial(draw, [Target(one.name, one.port, one.pid) for one in members], cluster.directory, seconds, when_gone)
