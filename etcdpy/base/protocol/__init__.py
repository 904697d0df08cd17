"""etcd's v3 protocol, for the server and the client: messages, methods, and gRPC's framing. It has no I/O."""
