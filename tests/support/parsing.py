"""The server's parser for HTTP/1.x, without a connection."""

from etcdpy.server.http.head import Head
from etcdpy.server.http.parser import RequestParser


def requests_in(pieces):
    """Yields the parser and the body of each complete request. Raises BadRequest."""
    head, request, body = Head(), None, b""
    for data in pieces:
        while data:
            if request is None:
                data = head.add(data)
                if data is None:
                    break
                head, request, body = Head(), RequestParser(bytes(head.data)), b""
            else:
                piece, used = request.parse_body(data)
                body, data = body + piece, data[used:]
            if request.is_complete:
                yield request, body
                request = None
