"""Parses URLs with the rules and error texts of Go and etcd (Go 1.19: net/url; etcd 3.4: pkg/types/urls.go)."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import NamedTuple
from urllib.parse import quote as quote_path

from etcdpy.base.golang.path import BadEscape, unescape
from etcdpy.base.golang.quote import quote

MAX_PORT = 65_535

_UNIX = ("unix", "unixs")
_PLAIN_IN_PATH = "/:[]@!$&'()*+;="
_SCHEME = re.compile(r"[A-Za-z][A-Za-z0-9+.-]*")
_CONTROL = re.compile(r"[\x00-\x1f\x7f]")
_BAD_IN_HOST = re.compile(r"[^\x80-\U0010ffffA-Za-z0-9\-_.~!$&'()*+,;=:\[\]<>\"%]")
_LOW_ESCAPE = re.compile(r"%[0-7][0-9a-fA-F]")
_PORT = re.compile(r"(?::[0-9]*)?")
_USERINFO = re.compile(r"[A-Za-z0-9\-._:~!$&'()*+,;=%@]*")
_HOST = re.compile(r"[A-Za-z0-9._-]*|\[[0-9A-Fa-f:.]+(%[A-Za-z0-9._-]+)?\]")


class UrlError(ValueError):
    """`str()` returns the error text of Go or etcd."""


class UnusableUrl(UrlError):
    """etcd accepts the URL, but it is no address that others could use."""


class Url(NamedTuple):
    """The address of a member: a scheme, a host and a port, and nothing else. `host` has no brackets, even if it is an
    IPv6 address. For a Unix socket, `host` is the path of its file, and `port` is 0."""

    scheme: str
    host: str
    port: int

    @property
    def is_tls(self) -> bool:
        return self.scheme in ("https", "unixs")

    @property
    def is_unix(self) -> bool:
        return self.scheme in _UNIX

    def __str__(self) -> str:
        if self.is_unix:
            return f"{self.scheme}://{quote_path(self.host, safe=_PLAIN_IN_PATH)}"
        host = f"[{self.host.replace('%', '%25')}]" if ":" in self.host else self.host
        return f"{self.scheme}://{host}:{self.port}"


def parse_urls(texts: Iterable[str], schemes: str = "http or https", beside: Iterable[str] = ()) -> tuple[Url, ...]:
    """Returns each URL once, sorted by text as in etcd. Unix sockets are allowed only if `beside` has one: a client
    must not make the members of an ordinary cluster connect to their machines' sockets. Raises `UrlError`."""
    allows_unix = any(url.partition(":")[0] in _UNIX for url in beside)
    urls = {parse_socket_url(text) if allows_unix else parse_url(text, schemes) for text in texts}
    if not urls:
        raise UrlError("no valid URLs given")
    return tuple(sorted(urls, key=str))


def parse_url(text: str, schemes: str = "http or https") -> Url:
    """Raises `UrlError`. The error for a wrong scheme names `schemes` as the allowed ones."""
    text = text.strip()
    scheme, address, path = _parse_as_go(text)
    if scheme in _UNIX:
        raise UrlError(f"unix sockets are not supported: {text}")
    if scheme not in ("http", "https"):
        raise UrlError(f"URL scheme must be {schemes}: {text}")
    if not _has_port(address):
        raise UrlError(f'URL address does not have the form "host:port": {text}')
    if path:
        raise UrlError(f"URL must not contain a path: {text}")
    host, _, port = address.rpartition(":")
    if not _HOST.fullmatch(host) or re.search("[@?#]", text):  # etcd accepts them; other members would use them
        raise UnusableUrl(f"URL must have only a scheme, a host and a port: {text}")
    if not (port and len(port) <= 5 and int(port) <= MAX_PORT):
        raise UnusableUrl(f"URL must have a port up to {MAX_PORT}: {text}")
    return Url(scheme, host.strip("[]"), int(port))


def parse_socket_url(text: str) -> Url:
    """Like `parse_url`, but also for Unix sockets. As in etcd, the host and the path together are the name of the file:
    `unix://localhost:2379` and `unix://run/etcd.sock` are relative, and `unix:///run/etcd.sock` is absolute."""
    text = re.sub(r"^(unixs?):(?!/)", r"\1://", text.strip())
    scheme, address, path = _parse_as_go(text)
    if scheme not in _UNIX:
        return parse_url(text, "http, https, unix, or unixs")
    if not address + path or "\0" in path:
        raise UrlError(f"URL must have the form {scheme}://FILE: {text}")
    return Url(scheme, address + path, 0)


def _parse_as_go(text: str) -> tuple[str, str, str]:
    """The scheme, the host with its port, and the path."""
    shown = text.partition("#")[0]
    try:
        return _parse(shown)
    except UrlError as error:
        raise UrlError(f"parse {quote(shown)}: {error}") from None
    except BadEscape as error:
        raise UrlError(f"parse {quote(shown)}: invalid URL escape {quote(error.text)}") from None


def _parse(text: str) -> tuple[str, str, str]:
    if _CONTROL.search(text):
        raise UrlError("net/url: invalid control character in URL")
    scheme, rest = _split_scheme(text)
    rest = rest.partition("?")[0]
    if not rest.startswith("/"):
        if scheme:
            return scheme, "", ""
        if ":" in rest.partition("/")[0]:
            raise UrlError("first path segment in URL cannot contain colon")
    host = ""
    if rest.startswith("//") and (scheme or not rest.startswith("///")):
        authority, slash, path = rest[2:].partition("/")
        host, rest = _host(authority), slash + path
    return scheme, host, unescape(rest)


def _split_scheme(text: str) -> tuple[str, str]:
    match = _SCHEME.match(text)
    end = match.end() if match else 0
    if text[end : end + 1] != ":":
        return "", text
    if not match:
        raise UrlError("missing protocol scheme")
    return match[0].lower(), text[end + 1 :]


def _host(authority: str) -> str:
    userinfo, at, host = authority.rpartition("@")
    bracket = host.rfind("]")
    if host.startswith("["):
        if bracket < 0:
            raise UrlError("missing ']' in host")
        port = host[bracket + 1 :]
    else:
        colon = host.rfind(":")
        port = host[colon:] if colon >= 0 else ""
    if not _PORT.fullmatch(port):
        raise UrlError(f"invalid port {quote(port)} after host")
    bad = _BAD_IN_HOST.search(host)
    low = _LOW_ESCAPE.search(host)
    decoded = unescape(host)
    if low and low[0] != "%25":
        raise BadEscape(low[0])
    if bad:
        raise UrlError(f"invalid character {quote(bad[0])} in host name")
    if at and not _USERINFO.fullmatch(userinfo):
        raise UrlError("net/url: invalid userinfo")
    return decoded


def _has_port(host: str) -> bool:
    """Whether Go's net.SplitHostPort accepts the text."""
    name, colon, port = host.rpartition(":")
    if name.startswith("["):
        return bool(colon) and name.endswith("]") and not re.search(r"[\[\]]", name[1:-1] + port)
    return bool(colon) and not re.search(r"[:\[\]]", name + port)
