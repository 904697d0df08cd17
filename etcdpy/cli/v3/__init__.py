"""`etcdpyctl v3`: the keys of the v3 API, with the arguments and the output of `etcdctl`."""

from __future__ import annotations

from etcdpy.cli.more import Commands

v3 = Commands(
    "v3",
    {
        "get": "v3.keys",
        "put": "v3.keys",
        "del": "v3.keys",
        "watch": "v3.watch",
        "tree": "v3.tree",
        "du": "v3.du",
        "revert": "v3.revert",
        "lock": "v3.lock",
        "compact": "v3.maintenance",
        "alarm": "v3.maintenance",
        "status": "v3.maintenance",
    },
)
