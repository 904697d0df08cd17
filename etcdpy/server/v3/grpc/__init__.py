"""The v3 API over gRPC: the protobuf codec, and the way from a method's name to `rpc/`."""
