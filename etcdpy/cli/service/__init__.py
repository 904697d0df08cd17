"""`etcdpyctl service`: registers programs under a name, and shows the registered ones."""

from __future__ import annotations

from etcdpy.cli.more import Commands

service = Commands(
    "service",
    {
        "run": "service.run",
        "list": "service.read",
        "show": "service.read",
        "watch": "service.read",
        "register": "service.write",
        "deregister": "service.write",
        "disable": "service.maintenance",
        "enable": "service.maintenance",
    },
    help="Register programs under the name of their service, and find them by this name.",
)
