"""The last lines of `make run`'s start: waits for the members of the Procfile, and prints how to reach them."""

from __future__ import annotations

import re
import time
from pathlib import Path

from etcdpy.cli.dev import POLL_SECONDS, announce
from etcdpy.testing.cluster import Member


def main() -> None:
    ca = Path("pki/ca.pem").absolute()
    lines = re.findall(r"^(\w+):.*--advertise-client-urls[ =]([^\s,]+)", Path("Procfile").read_text(), re.MULTILINE)
    members = [Member(name, Path("data"), url, "", ca) for name, url in lines]
    while not all(member.ask("/health") for member in members):
        time.sleep(POLL_SECONDS)
    time.sleep(2 * POLL_SECONDS)  # the members' last lines are still on their way through honcho
    announce(members, ca)


if __name__ == "__main__":
    main()
