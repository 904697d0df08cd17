"""The messages of the v3 API, with the names and field numbers of etcd."""
