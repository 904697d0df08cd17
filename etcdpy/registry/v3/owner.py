"""The ids of a registrar's leases, which tell the next registrar of the same daemon whose keys it may remove.

An id needs no further key and no further permission. Its 63 bits are a hash of the daemon's id, a hash of this id with
the host's address, and a random number."""

from __future__ import annotations

import hashlib
import secrets
from typing import Final, NamedTuple, Self

from etcdpy.registry.v3.layouts import V3Layout

DAEMON_BITS: Final = 15
HOST_BITS: Final = 32
RANDOM_BITS: Final = 16


class Owner(NamedTuple):
    daemon: int
    """Copies of a machine share it."""
    host: int

    @classmethod
    def named(cls, name: str, layout: V3Layout) -> Self:
        """`name` is `ID@ADDRESS`. Registrars with other directories are other owners."""
        scope = f"{layout.services} {layout.records}"
        return cls(_hash(f"{scope} {name.partition('@')[0]}", DAEMON_BITS), _hash(f"{scope} {name}", HOST_BITS))

    @classmethod
    def of_lease(cls, id: int) -> Self:
        return cls(*divmod(id >> RANDOM_BITS, 1 << HOST_BITS))

    def new_lease_id(self) -> int:
        return (self.daemon << HOST_BITS | self.host) << RANDOM_BITS | secrets.randbits(RANDOM_BITS)


def _hash(text: str, bits: int) -> int:
    """Never 0, which is the owner of keys without a lease."""
    return int.from_bytes(hashlib.sha256(text.encode()).digest()) % (1 << bits) or 1
