"""Ties each request to its response type and its handler, in a way that mypy checks.

A server is a table of routes, such as `Renew.route(self._client_host, self._renew)`. A route first authorizes the
caller, then validates the request, and only then runs the handler. No route can be written without an access rule.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass
from typing import Any, ClassVar, Generic, NamedTuple, Self, TypeVar, get_args

from cryptography import x509

from etcdpy.agent.errors import InvalidMessage
from etcdpy.agent.protocol import codec, versions
from etcdpy.agent.protocol.wire import Handler, Message


@dataclass(frozen=True)
class Response:
    """The base of all responses, and the empty response."""


ResponseT = TypeVar("ResponseT", bound=Response)
CallerT = TypeVar("CallerT")


class Route(NamedTuple):
    call: str
    respond: Handler


@dataclass(frozen=True)
class Request(Generic[ResponseT]):
    """A subclass names its response type and its call: `class Renew(Request[Renewed], call="renew")`."""

    call: ClassVar[str]
    response_type: ClassVar[type[Any]]

    def __init_subclass__(cls, call: str) -> None:
        super().__init_subclass__()
        cls.call = call
        [cls.response_type] = get_args(vars(cls)["__orig_bases__"][0])

    def encode(self) -> Message:
        return versions.adapt_outgoing_request(self.call, {"call": self.call, **codec.encode(self)})

    def decode_response(self, message: Message) -> ResponseT:
        """Raises InvalidMessage."""
        try:
            response: ResponseT = codec.decode(self.response_type, versions.adapt_response(self.call, message))
        except ValueError as error:
            raise InvalidMessage(f"the agent's response to `{self.call}` is invalid: {error}") from None
        return response

    @classmethod
    def route(
        cls,
        authorize: Callable[[x509.Certificate | None], CallerT],
        handle: Callable[[Self, CallerT], Awaitable[ResponseT]],
    ) -> Route:
        """`authorize` turns the caller's certificate into the handler's second argument, or raises AgentError."""

        async def respond(message: Message, certificate: x509.Certificate | None) -> Message:
            caller = authorize(certificate)
            try:
                request = codec.decode(cls, versions.adapt_incoming_request(cls.call, message))
            except ValueError as error:
                raise InvalidMessage(f"the request is invalid: {error}") from None
            return codec.encode(await handle(request, caller))

        return Route(cls.call, respond)


def anyone(_: x509.Certificate | None) -> None:
    """The access rule for calls that a token or the socket's file mode protects."""


async def dispatch(routes: Iterable[Route], message: Message, certificate: x509.Certificate | None) -> Message:
    """Run the route that a request names. Raises InvalidMessage for an unknown call."""
    call = message.get("call")
    if not isinstance(call, str):
        raise InvalidMessage("the request is invalid: it names no call")
    for route in routes:
        if route.call == call:
            return await route.respond(message, certificate)
    raise InvalidMessage(f"unknown call {call[:40]!r}. If the agent runs an older etcdpy, upgrade and restart it")
