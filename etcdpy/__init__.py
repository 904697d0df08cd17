"""etcdpy: a distributed key-value store with etcd's v2 and v3 APIs."""

__version__ = "0.7.0"
