"""Random sequences of valid and nearly valid requests of HTTP/1.x, and a model of a server that reads them.

The model shares no code with the server, and sees all bytes at once. It refuses what Go's net/http refuses, and what
`etcdpy/server/http/DESIGN.md` lists as intended differences.
"""

import re
from typing import NamedTuple

LAST = b"GET /version HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n"
"""Ends each sequence, so that the end of the connection is the end of the responses."""

# Sequences

USUAL_HEADERS = [
    *(b"", b"", b"", b"Accept: */*\r\n", b"X-Odd:\t a  b \r\nX-Empty:\r\n", b"X-Text: \xff\xc3\xa4\r\n"),
    *(b"Connection: keep-alive\r\n", b"Proxy-Connection: close\r\n", b"Content_Length: 3\r\n"),
    *(b"X: Content-Length: 3\r\n", b"Trailer: X-Sum\r\n", b"Expect: 100-continue\r\n"),
    b"Connection: Upgrade, HTTP2-Settings\r\nUpgrade: h2c\r\nHTTP2-Settings: AAEAAEAA\r\n",
]
ODD_HEADERS = [
    *(b"Connection: close\r\n", b"Connection: TE, Close\r\n", b"Connection: x close\r\n", b"Host: localhost\r\n"),
    *(b"A : b\r\n", b": b\r\n", b"A\r\n", b"A: b\0\r\n", b"A: b\n", b"A: b\rContent-Length: 0\r\n", b"A: b\r\n c\r\n"),
    *(b"A:\r\n Content-Length: 0\r\n", b"Upgrade: a\r\n Content-Length: 0\r\n", b"Upgrade: a\nContent-Length: 0\r\n"),
    *(b"Content-Length: 0\r\n", b"Content-Length:\r\n", b"Transfer-Encoding: chunked\r\n", b"Transfer-Encoding:\r\n"),
    *(b"Transfer-Encoding: identity\r\n", b"Trailer: X-Sum, content-length\r\n"),
]
USUAL_LENGTHS = [b"Content-Length: %d"] * 4 + [
    b"content-length:%d \t",
    b"Content-Length: %019d",
    b"Content-Length: %040d",
]
ODD_LENGTHS = [
    *(b"Content-Length: +%d", b"Content-Length: -%d", b"Content-Length: 0x%x", b"Content-Length: %d, 0"),
    *(b"Content-Length: %d 0", b"Content-Length : %d", b" Content-Length: %d", b"Content-Length: \x0b%d"),
    *(b"Content-Length: 1%019d", b"Content-Length: 1%020d", b"Content-Length: %d.0"),
]
USUAL_ENCODINGS = [b"Transfer-Encoding: chunked"] * 3 + [b"transfer-encoding:\tCHUNKED \t"]
ODD_ENCODINGS = [
    *(b"Transfer-Encoding : chunked", b"Transfer-Encoding: xchunked", b'Transfer-Encoding: "chunked"'),
    *(b"Transfer-Encoding: gzip, chunked", b"Transfer-Encoding: chunked, identity", b"Transfer-Encoding: ,chunked"),
    *(b"Transfer-Encoding:\r\n chunked", b"Transfer-Encoding: \x0bchunked", "Transfer-Encoding: chun\u212aed".encode()),
]
USUAL_CHUNKS = [b"%x\r\n%b\r\n"] * 6 + [
    b"%X\r\n%b\r\n",
    b"%016x\r\n%b\r\n",
    b"%x;a=b\r\n%b\r\n",
    b'%x;a="b;c"\r\n%b\r\n',
]
ODD_CHUNKS = [
    *(b"%x\n%b\r\n", b"%x\r\n%b\n", b"%x\r\n%b", b"%x\r\n%bxx", b"%x\r%b\r\n", b"%x;a\nb\r\n%b\r\n", b"%x \r\n%b\r\n"),
    *(b" %x\r\n%b\r\n", b"0x%x\r\n%b\r\n", b"+%x\r\n%b\r\n", b"%017x\r\n%b\r\n", b"1%016x\r\n%b\r\n"),
    *(b'%x;a="\r\n"\r\n%b\r\n', b"%x;" + b"a" * 5000 + b"\r\n%b\r\n"),
]
USUAL_ENDS = [b"0\r\n\r\n"] * 4 + [b"000\r\n\r\n", b"0;a\r\n\r\n", b"0\r\nX-Sum: 1\r\nB: 2\r\n\r\n"]
ODD_ENDS = [
    *(b"0\r\n", b"0\n\n", b"0\r\n\n", b"0\r\nA\r\n\r\n", b"0\r\nA: b\n\r\n", b"0\r\nContent-Length: 5\r\n\r\n"),
    *(b"0" * 17 + b"\r\n\r\n", b"0\r\nA: " + b"b" * 5000 + b"\r\n\r\n"),
]
ODD_LINES = [b"%b %b HTTP/1.0", b"%b %b HTTP/1.2", b"%b %b HTTP/2.0", b"%b  %b HTTP/1.1", b"%b %b HTTP/1.1 ", b"%b %b"]
EMPTY_LINES = [b"\r\n", b"\r\n", b"\n", b"\r", b"\r\n\r\n", b"\n\r\r\n", b"\r\n\r\n\n", b"\r\n" * 3]
ODD_RATE = 0.04
UNREAD_BYTES = 256 << 10
"""Go's limit for a body that no handler reads."""


class Write(NamedTuple):
    """A request that changes a key."""

    method: bytes
    target: bytes
    content_type: bytes
    body: bytes


def sequence(dice, write, large_bodies=False):
    """The bytes of one connection. `write(number)` gives a `Write`; the numbers rise. Some writes are hidden in the
    body of a request whose handler doesn't read it. With `large_bodies`, some of these have about `UNREAD_BYTES`."""

    def pick(usual, odd):
        return dice.choice(odd if dice.random() < ODD_RATE else usual)

    def framed(body):
        if dice.random() < 0.6:
            return pick(USUAL_LENGTHS, ODD_LENGTHS) % (len(body) + pick([0], [-2, 1, 7])) + b"\r\n", body
        chunks = b"".join(pick(USUAL_CHUNKS, ODD_CHUNKS) % (len(piece), piece) for piece in cut(dice, body, 3))
        return pick(USUAL_ENCODINGS, ODD_ENCODINGS) + b"\r\n", chunks + pick(USUAL_ENDS, ODD_ENDS)

    def request(method, target, content_type, body):
        framing, sent = framed(body)
        headers = [b"Host: localhost\r\n", b"Content-Type: %b\r\n" % content_type, framing]
        headers += [pick(USUAL_HEADERS, ODD_HEADERS)]
        dice.shuffle(headers)
        return b"%b\r\n%b\r\n%b" % (pick([b"%b %b HTTP/1.1"], ODD_LINES) % (method, target), b"".join(headers), sent)

    requests = []
    for number in range(dice.randint(1, 6)):
        one = request(*write(number))
        if dice.random() < 0.3:
            body = dice.choice([b"", b"", b"0\r\n\r\n"]) + one
            if large_bodies and dice.random() < 0.3:
                body = body.rjust(UNREAD_BYTES + dice.choice([-1, 0, 1, 70_000]), b"x")
            one = request(b"GET", b"/version", b"text/plain", body)
        requests.append(one + (dice.choice(EMPTY_LINES) if dice.random() < 0.1 else b""))
    return b"".join(requests) + LAST


def cut(dice, data, max_pieces):
    """No piece is empty."""
    places = sorted({0, len(data), *(dice.randint(0, len(data)) for _ in range(dice.randrange(max_pieces)))})
    return [data[begin:end] for begin, end in zip(places, places[1:])]  # noqa: B905, RUF007


# The model

_TOKEN = rb"[-!#$%&'*+.^_`|~0-9A-Za-z]+"
_FIELDS = rb"((?:%b:[\t -~\x80-\xff]*\r\n)*)\r\n" % _TOKEN
_HEAD = re.compile(rb"(%b) ([!-~\x80-\xff]+) HTTP/1\.([01])\r\n%b" % (_TOKEN, _FIELDS))
_SIZE = re.compile(rb"([0-9A-Fa-f]{1,16})(;[\t -~\x80-\xff]{0,4000})?\r\n")
_TRAILERS = re.compile(_FIELDS)
_AFTER_POST = re.compile(rb"[\r\n]{0,4}")


class Seen(NamedTuple):
    """A request with a valid head. `body` is None if it is invalid or incomplete."""

    method: bytes
    target: bytes
    body: bytes | None
    expects_continue: bool
    is_chunked: bool


def requests_of(data):
    """Yields the requests of a connection, until one of them ends it."""
    at = 0
    while head := _HEAD.match(data, at):
        fields, is_old = _fields(head[4]), head[3] == b"0"
        lengths, encodings = fields.get(b"content-length", []), fields.get(b"transfer-encoding", [])
        if len(fields.get(b"host", [])) not in ((0, 1) if is_old else (1,)):
            return
        if encodings:
            announced = set(_options(fields, b"trailer")) & {b"content-length", b"transfer-encoding", b"trailer"}
            if encodings != [b"chunked"] or lengths or is_old or announced:
                return
            body, at = _chunks(data, head.end())
        else:
            if len(lengths) > 1 or not all(one.isdigit() for one in lengths):
                return
            length = int((b"".join(lengths).lstrip(b"0") or b"0")[:30])
            if length >= 1 << 63:
                return
            at = head.end() + length
            body = data[head.end() : at] if at <= len(data) else None
        yield Seen(head[1], head[2], body, b"100-continue" in _options(fields, b"expect"), bool(encodings))
        options = _options(fields, b"connection")
        if body is None or b"close" in options or (is_old and b"keep-alive" not in options):
            return
        if head[1] == b"POST":
            at = _AFTER_POST.match(data, at).end()


def _fields(lines):
    fields = {}
    for line in lines.lower().split(b"\r\n")[:-1]:
        name, _, value = line.partition(b":")
        fields.setdefault(name, []).append(value.strip(b" \t"))
    return fields


def _options(fields, name):
    return b" ".join(fields.get(name, [])).replace(b",", b" ").split()


def _chunks(data, at):
    """The body, and where it ends."""
    body = b""
    while line := _SIZE.match(data, at):
        size, at = int(line[1], 16), line.end()
        if not size:
            end = _TRAILERS.match(data, at)
            if end is None or len(end[0]) > 4000 or b"content-length" in _fields(end[1]):
                break
            return body, end.end()
        if data[at + size : at + size + 2] != b"\r\n":
            break
        body, at = body + data[at : at + size], at + size + 2
    return None, at
