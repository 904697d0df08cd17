"""The entry point of the command `etcdpy`. It selects compiled modules before any other module is imported."""

from __future__ import annotations

import gc
import sys
import warnings
from collections.abc import Sequence
from typing import TYPE_CHECKING

from etcdpy.base import compiled, own_packages, system

if TYPE_CHECKING:
    from cluster.transport.dial import Connect


def main(argv: Sequence[str] | None = None, connect: Connect | None = None) -> int:
    """The arguments are those of `member.main.main`."""
    if not system.IS_UNIX:
        print(f"etcdpy: the server {system.NEEDS_UNIX}", file=sys.stderr)
        return 1
    gc.disable()  # almost all objects of the start stay in memory; `GarbageCollection` enables the collector
    own_packages.prefer()
    compiled.prefer()
    # Compiled coroutines cause this warning since Python 3.12. With `-W error`, it would replace their exceptions.
    warnings.filterwarnings("ignore", r"the \(type, exc, tb\) signature of throw")
    from etcdpy.server.member import main as member

    try:
        return member.main(argv, connect)
    except ModuleNotFoundError as missing:
        from etcdpy.base.extras import advice

        print(f"etcdpy: {advice('the server', 'server', missing)}", file=sys.stderr)
        return 1


if __name__ == "__main__":
    sys.exit(main())
