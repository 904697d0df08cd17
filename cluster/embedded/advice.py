"""The errors about lost data advise the server's operator to run `etcdpyctl`, which can't reach a program's members."""

from __future__ import annotations

from typing import Final

from cluster.storage.failures import REBUILD

REPLACE: Final = "replace it with remove_member and add_member, then open it with an empty data_dir and join=True"


def advise_program(failure: Exception) -> None:
    """Puts the library's way into the message instead."""
    if len(failure.args) == 1 and isinstance(message := failure.args[0], str):
        failure.args = (message.replace(REBUILD, REPLACE),)
