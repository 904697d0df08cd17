"""The name under which `server.py` imports `since`."""

from etcdpy.member.commands import since as since
