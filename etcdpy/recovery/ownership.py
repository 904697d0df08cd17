"""Gives the files that root has made for a member to the user that the member runs as."""

from __future__ import annotations

import os
from collections.abc import Iterable
from pathlib import Path


def hand_over(tops: Iterable[Path], place: Path) -> None:
    """`tops` are files or folders. Everything in them gets the owner of `place`. Follows no link."""
    owner = place.stat()
    if os.geteuid() != 0 or owner.st_uid == 0:
        return
    for top in tops:
        if top.is_file():
            os.chown(top, owner.st_uid, owner.st_gid, follow_symlinks=False)
            continue
        for _, _, files, folder in os.fwalk(top, topdown=False):
            for file in files:
                os.chown(file, owner.st_uid, owner.st_gid, dir_fd=folder, follow_symlinks=False)
            os.chown(folder, owner.st_uid, owner.st_gid)
