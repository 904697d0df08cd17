"""The entry point of the command `etcdpyctl`. It selects compiled modules before any other module is imported."""

from __future__ import annotations

import sys

from etcdpy.base import own_packages


def main() -> None:
    own_packages.prefer()
    if "snapshot" in sys.argv:  # only these commands gain more than the check of the sources costs
        from etcdpy.base import compiled

        compiled.prefer()
    from etcdpy.cli import main as command

    command.main()


if __name__ == "__main__":
    main()
