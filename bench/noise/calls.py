"""What a noisy client can send: one row for each kind of call."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Final, Literal, NamedTuple, TypeAlias

from .messages import Message, login, put, puts, span

Transport: TypeAlias = Literal["grpc", "gateway", "websocket", "http", "http2", "shared"]
"""`http2` carries the requests of `gateway` or `http`. `shared` is gRPC, on the connection of a quiet client."""
Data: TypeAlias = Literal["keys", "value", "leases", "lock", "v2"]

PREFIX: Final = b"noise/"
KEYS: Final = PREFIX + b"keys/"
LARGE_KEY: Final = PREFIX + b"large"
V2_DIRECTORY: Final = "/v2/keys/noise"
VALUE_BYTES: Final = 500
LEASE: Final = 1
"""The first lease of the data `leases`."""
SHARED_LEASE: Final = 1 << 40
"""Of the quiet client on a shared connection."""
RENEW_SECONDS: Final = 0.5
LOCK_NAME: Final = PREFIX + b"lock"
"""In the data `lock`, the first lease holds it, and the second one exists."""
USER: Final = "noisy"
"""Each user's password is its name."""


class Sizes(NamedTuple):
    """The sizes of the requests and of the stored data. `revision` is the first one of that data."""

    percent: int
    revision: int = 1

    def of(self, limit: int) -> int:
        return max(1, limit * self.percent // 100)

    @property
    def keys(self) -> int:
        return self.of(40_000)

    @property
    def value_bytes(self) -> int:
        return self.of(1_450_000)

    @property
    def leases(self) -> int:
        return self.of(3_000)

    @property
    def watches(self) -> int:
        return self.of(4_000)

    @property
    def v2_keys(self) -> int:
        return self.of(10_000)


class Rpc(NamedTuple):
    path: str
    route: str
    """In the gateway, below `/v3/`."""


class V3Call(NamedTuple):
    rpc: Rpc
    messages: Sequence[Message]
    unknown_fields: int = 0
    is_compressed: bool = False


class HttpCall(NamedTuple):
    method: str
    target: str
    body: bytes = b""


Call: TypeAlias = V3Call | HttpCall

RANGE: Final = Rpc("/etcdserverpb.KV/Range", "kv/range")
PUT: Final = Rpc("/etcdserverpb.KV/Put", "kv/put")
DELETE: Final = Rpc("/etcdserverpb.KV/DeleteRange", "kv/deleterange")
TXN: Final = Rpc("/etcdserverpb.KV/Txn", "kv/txn")
WATCH: Final = Rpc("/etcdserverpb.Watch/Watch", "watch")
GRANT: Final = Rpc("/etcdserverpb.Lease/LeaseGrant", "lease/grant")
RENEW: Final = Rpc("/etcdserverpb.Lease/LeaseKeepAlive", "lease/keepalive")
TIME_TO_LIVE: Final = Rpc("/etcdserverpb.Lease/LeaseTimeToLive", "lease/timetolive")
LEASES: Final = Rpc("/etcdserverpb.Lease/LeaseLeases", "lease/leases")
HASH: Final = Rpc("/etcdserverpb.Maintenance/Hash", "maintenance/hash")
HASH_KV: Final = Rpc("/etcdserverpb.Maintenance/HashKV", "maintenance/hashkv")
SNAPSHOT: Final = Rpc("/etcdserverpb.Maintenance/Snapshot", "maintenance/snapshot")
LOCK: Final = Rpc("/v3lockpb.Lock/Lock", "lock/lock")
AUTHENTICATE: Final = Rpc("/etcdserverpb.Auth/Authenticate", "auth/authenticate")

_V3: Final[tuple[Transport, ...]] = ("grpc", "gateway", "websocket", "http2", "shared")
_GRPC: Final[tuple[Transport, ...]] = ("grpc", "shared")
_HTTP: Final[tuple[Transport, ...]] = ("http", "http2")
_ONE_REQUEST_MS: Final = 50
_MANY_KEYS_MS: Final = 300


class Kind(NamedTuple):
    call: Callable[[Sizes], Call]
    transports: tuple[Transport, ...] = _V3
    data: Data | None = None
    """What must be stored before."""
    command_ms: int = 0
    """The time that is allowed for applying one of its commands in one piece. 0 if it writes nothing."""
    is_endless: bool = False
    """The response has no end."""
    trigger: Callable[[Sizes], Call] | None = None
    """A write that one more connection repeats, so that watches get events."""
    most_calls: int = 100_000
    user: str = USER
    needs_auth: bool = False


def key(number: int) -> bytes:
    return KEYS + b"%06d" % number


def _one(rpc: Rpc, message: Message) -> V3Call:
    return V3Call(rpc, [message])


def _put(sizes: Sizes) -> V3Call:
    return _one(PUT, put(LARGE_KEY, bytes(sizes.value_bytes)))


def _small_put(_: Sizes) -> V3Call:
    return _one(PUT, put(key(0), bytes(VALUE_BYTES)))


def _sorted_range(sizes: Sizes) -> V3Call:
    return _one(RANGE, span(KEYS) | {("limit", 3): 10, ("sort_order", 5): 2, ("sort_target", 6): 4})


def _many_puts(sizes: Sizes) -> V3Call:
    return _one(TXN, puts([put(key(number), bytes(sizes.value_bytes // 128)) for number in range(128)]))


def _many_ranges(sizes: Sizes) -> V3Call:
    return _one(TXN, {("success", 2): [{("request_range", 1): span(KEYS) | {("count_only", 9): True}}] * 128})


def _nested(sizes: Sizes) -> V3Call:
    inner = [puts([put(key(60 * row + number), b"v") for number in range(sizes.of(60))]) for row in range(32)]
    return _one(TXN, {("success", 2): [{("request_txn", 4): txn} for txn in inner]})


def _comparisons(sizes: Sizes) -> V3Call:
    """Each one is true for 1,500 keys."""
    exist = {("result", 1): 1, ("key", 3): key(0), ("version", 4): 0, ("range_end", 64): key(1500)}
    return _one(TXN, {("compare", 1): [exist] * sizes.of(128)} | puts([put(LARGE_KEY, b"v")]))


def _delete(_: Sizes) -> V3Call:
    return _one(DELETE, span(KEYS))


def _watches(requests: list[Message]) -> V3Call:
    return V3Call(WATCH, [{("create_request", 1): request} for request in requests])


def _old_watches(sizes: Sizes) -> V3Call:
    return _watches([{("key", 1): key(n), ("start_revision", 3): sizes.revision} for n in range(sizes.watches)])


def _stuffed(sizes: Sizes) -> V3Call:
    return V3Call(RANGE, [{("key", 1): key(0)}], unknown_fields=sizes.of(750_000))


def _v2_put(sizes: Sizes) -> HttpCall:
    return HttpCall("PUT", f"{V2_DIRECTORY}/large", b"value=" + b"v" * sizes.of(1_000_000))


def _get(target: str, data: Data | None) -> Kind:
    return Kind(lambda _: HttpCall("GET", target), _HTTP, data)


_WITH_PREVIOUS: Final[Message] = span(KEYS) | {("prev_kv", 6): True, ("fragment", 8): True}

KINDS: Final[Mapping[str, Kind]] = {
    "put": Kind(_put, command_ms=_ONE_REQUEST_MS),
    "put-small": Kind(_small_put, command_ms=_ONE_REQUEST_MS),
    "put-gzip": Kind(lambda sizes: _put(sizes)._replace(is_compressed=True), _GRPC, command_ms=_ONE_REQUEST_MS),
    "range": Kind(lambda _: _one(RANGE, span(KEYS)), data="keys"),
    "range-value": Kind(lambda _: _one(RANGE, {("key", 1): LARGE_KEY}), data="value"),
    "range-sorted": Kind(_sorted_range, data="keys"),
    "txn-puts": Kind(_many_puts, command_ms=_ONE_REQUEST_MS, most_calls=2_000),
    "txn-ranges": Kind(_many_ranges, data="keys"),
    "txn-nested": Kind(_nested, command_ms=_MANY_KEYS_MS, most_calls=200),
    "txn-compares": Kind(_comparisons, data="keys", command_ms=_MANY_KEYS_MS),
    "delete": Kind(_delete, data="keys", command_ms=_MANY_KEYS_MS),
    "watch-many": Kind(
        lambda sizes: _watches([span(KEYS)] * sizes.watches),
        command_ms=_ONE_REQUEST_MS,
        is_endless=True,
        trigger=_small_put,
    ),
    "watch-old": Kind(_old_watches, data="keys", is_endless=True),
    "watch-history": Kind(
        lambda sizes: _watches([_WITH_PREVIOUS | {("start_revision", 3): sizes.revision}]), data="keys", is_endless=True
    ),
    "watch-deletion": Kind(
        lambda _: _watches([_WITH_PREVIOUS]), data="keys", command_ms=_MANY_KEYS_MS, is_endless=True, trigger=_delete
    ),
    "lease-grant": Kind(lambda _: _one(GRANT, {("TTL", 1): 2}), command_ms=_ONE_REQUEST_MS, most_calls=10_000),
    "lease-renew": Kind(
        lambda sizes: V3Call(RENEW, [{("ID", 1): LEASE + n} for n in range(sizes.leases)]), data="leases"
    ),
    "lease-list": Kind(lambda _: _one(LEASES, {}), data="leases"),
    "lease-keys": Kind(lambda _: _one(TIME_TO_LIVE, {("ID", 1): LEASE, ("keys", 2): True}), data="leases"),
    "lock": Kind(
        lambda _: _one(LOCK, {("name", 1): LOCK_NAME, ("lease", 2): LEASE + 1}), data="lock", command_ms=_ONE_REQUEST_MS
    ),
    "hash": Kind(lambda _: _one(HASH, {}), _GRPC, "keys", user="root"),
    "hash-kv": Kind(lambda _: _one(HASH_KV, {}), _GRPC, "keys", user="root"),
    "snapshot": Kind(lambda _: _one(SNAPSHOT, {}), data="keys", user="root"),
    "login": Kind(lambda _: _one(AUTHENTICATE, login(USER, USER)), needs_auth=True),
    "login-wrong": Kind(lambda _: _one(AUTHENTICATE, login(USER, "wrong")), needs_auth=True),
    "unknown-fields": Kind(_stuffed),
    "unknown-fields-gzip": Kind(lambda sizes: _stuffed(sizes)._replace(is_compressed=True), _GRPC),
    "v2-put": Kind(_v2_put, _HTTP, command_ms=_ONE_REQUEST_MS),
    "v2-get": _get(f"{V2_DIRECTORY}?recursive=true&sorted=true", "v2"),
    "v2-watch": Kind(
        lambda _: HttpCall("GET", f"{V2_DIRECTORY}?wait=true&recursive=true&stream=true"),
        _HTTP,
        command_ms=_ONE_REQUEST_MS,
        is_endless=True,
        trigger=_v2_put,
    ),
    "v2-poll": Kind(
        lambda _: HttpCall("GET", f"{V2_DIRECTORY}/large?wait=true"), _HTTP, command_ms=_ONE_REQUEST_MS, trigger=_v2_put
    ),
    "ui-keys": _get(f"/ui/v3/keys?prefix={KEYS.hex()}", "keys"),
    "ui-search": _get("/ui/v3/search?text=missing", "keys"),
    "ui-revisions": _get(f"/ui/v3/revisions?key={LARGE_KEY.hex()}", "value"),
    "ui-leases": _get("/ui/v3/leases?text=missing", "leases"),
    "ui-v2-search": _get("/ui/search?text=missing", "v2"),
    "ui-members": _get("/ui/members", None),
    "metrics": _get("/metrics", None),
}
