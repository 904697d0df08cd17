"""etcdpy and the three versions of etcd that the client supports. A missing one skips its tests."""

from tests.support.cluster import Cluster
from tests.support.etcd_data import tool


def start(server, members=1, flags=(), **options):
    program = None if server == "etcdpy" else [tool("etcd", server)]
    return Cluster(members, program=program, flags=["--unsafe-no-fsync", "--bcrypt-cost=4", *flags], **options)
