"""Errors of all requests except those for `/v2/keys`, which have a different form."""

from __future__ import annotations

from etcdpy.server.http.request import BodyTooLarge, Request


class Refused(Exception):
    """The response has this HTTP status, and a JSON object with the message."""

    def __init__(self, status: int, message: str) -> None:
        super().__init__(status, message)
        self.status = status
        self.message = message


async def read_body(request: Request, limit: int) -> bytes:
    """Raises `Refused` if the body is larger than `limit`."""
    try:
        return await request.read(limit)
    except BodyTooLarge:
        raise Refused(413, body_too_large(limit)) from None


def body_too_large(limit: int) -> str:
    return f"request body is larger than {limit} bytes (--max-request-bytes)"
