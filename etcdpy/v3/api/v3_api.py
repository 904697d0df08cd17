"""The former path of `etcdpy.v3.v3_api`."""

from etcdpy.v3.v3_api import V3Api

__all__ = ["V3Api"]
