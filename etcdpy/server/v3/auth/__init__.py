"""Users, roles and tokens of etcd's v3 API."""
