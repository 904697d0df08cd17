"""A well-behaved gRPC client, on grpcio. Responses stay bytes."""

from __future__ import annotations

import os
from collections.abc import Iterable, Iterator
from typing import Any, Final

os.environ.setdefault("GRPC_ENABLE_FORK_SUPPORT", "0")  # its handlers would run in each child process

import grpc  # type: ignore[import-untyped]

from ..address import Address
from ..errors import BenchError
from .messages import Message, as_protobuf

_OPTIONS: Final = (("grpc.use_local_subchannel_pool", 1), ("grpc.enable_http_proxy", 0), ("grpc.enable_retries", 0))


class CallFailed(BenchError):
    def __init__(self, path: str, error: Any) -> None:
        super().__init__(f"{path.rpartition('/')[2]}: {error.code().name}: {error.details()}")
        self.code: str = error.code().name


class Channel:
    """One connection to one member. All calls raise CallFailed."""

    def __init__(self, port: int, timeout_seconds: float, token: str = "") -> None:
        self.token = token
        self._timeout_seconds = timeout_seconds
        self._channel = grpc.insecure_channel(Address(port).authority, _OPTIONS)

    def close(self) -> None:
        self._channel.close()

    def call(self, path: str, message: Message) -> bytes:
        try:
            return bytes(self._channel.unary_unary(path)(as_protobuf(message), self._timeout_seconds, self._metadata))
        except grpc.RpcError as error:
            raise CallFailed(path, error) from None

    def stream(self, path: str, messages: Iterable[Message]) -> Iterator[bytes]:
        try:
            yield from self._channel.stream_stream(path)(map(as_protobuf, messages), metadata=self._metadata)
        except grpc.RpcError as error:
            raise CallFailed(path, error) from None

    @property
    def _metadata(self) -> list[tuple[str, str]]:
        return [("token", self.token)] if self.token else []
