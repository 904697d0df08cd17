"""A state in etcd's format."""

from etcdpy.server.etcd_files.snapshot.writing import encoded_from
from etcdpy.server.v3.store.frozen import FrozenKeys


def encoded(v2, v3, now_ns):
    """The state must not change until the last piece."""
    return encoded_from(v2.dump, FrozenKeys(v3.store.keys), v3, now_ns)
