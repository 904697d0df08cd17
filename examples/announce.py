"""The last lines of `make run`'s start: waits for the members of the Procfile, and prints how to reach them."""

from __future__ import annotations

import re
import sys
import time
from pathlib import Path

from etcdpy.cli.dev import POLL_SECONDS, announce
from etcdpy.testing.cluster import Member

START_SECONDS = 20


def name_the_missing(members: list[Member]) -> None:
    """The others go on if a member exits, and its error would be lost among their lines."""
    deadline = time.monotonic() + START_SECONDS
    while (members := [member for member in members if not member.ask("/health")]) and time.monotonic() < deadline:
        time.sleep(POLL_SECONDS)
    for member in members:
        print(
            f"{member.name} is not healthy at {member.endpoint} yet. If it has stopped, its last lines above say why. "
            "If its address is in use, stop the other program, such as Debian's service etcd, and start again.",
            file=sys.stderr,
        )


def main() -> None:
    ca = Path("pki/ca.pem").absolute()
    lines = re.findall(r"^(\w+):.*--advertise-client-urls[ =]([^\s,]+)", Path("Procfile").read_text(), re.MULTILINE)
    members = [Member(name, Path("data"), url, "", ca) for name, url in lines]
    name_the_missing(members)
    while not all(member.ask("/health") for member in members):
        time.sleep(POLL_SECONDS)
    time.sleep(2 * POLL_SECONDS)  # the members' last lines are still on their way through honcho
    announce(members, ca)


if __name__ == "__main__":
    main()
