"""The versioned keys of etcd's v3 API, with leases and watches."""
