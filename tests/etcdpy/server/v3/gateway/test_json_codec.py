"""Values in JSON, as etcd's gateway reads and writes them."""

from __future__ import annotations

from typing import Any

import pytest

from etcdpy.base.golang.json_values import JsonError, loads
from etcdpy.server.v3.gateway.json_codec import (
    BOOLEAN,
    BYTES,
    INT64,
    TEXT,
    UINT32,
    UINT64,
    Enumeration,
    Kind,
    Message,
    Nested,
    Repeated,
)

ORDER = Enumeration("Order", "NONE", "UP")
MESSAGE = Message(("a", "b"), range_end=TEXT, a=INT64, b=INT64, inner=Message(flag=BOOLEAN))


@pytest.mark.parametrize(
    ("kind", "text", "value"),
    [
        (BYTES, r'"YW\r\nI="', b"ab"),
        (BYTES, '"YQ"', b"a"),
        (BYTES, '"-_8"', b"\xfb\xff"),
        (INT64, "-1.0", -1),
        (INT64, "2500e-2", 25),
        (INT64, '"9.223372036854775807e+18"', 2**63 - 1),
        (INT64, '"-9223372036854775808"', -(2**63)),
        (INT64, "9223372036854775807", 2**63 - 1),
        (UINT64, '"18446744073709551615"', 2**64 - 1),
        (TEXT, r'"\ud800"', "\ufffd"),
        (ORDER, '"UP"', 1),
        (INT64, '"null"', 0),
        (ORDER, "7", 7),
        (Repeated(INT64), '[1,"2"]', [1, 2]),
        (MESSAGE, '{"range_end":"x","unknown":1,"a":null}', {"range_end": "x"}),
        (MESSAGE, '{"rangeEnd":"x","range_end":"y"}', {"range_end": "x"}),
        (MESSAGE, '{"b":2,"a":1}', {"b": 2}),
        (MESSAGE, "null", {}),
    ],
)
def test_values_are_read(kind: Kind, text: str, value: Any) -> None:
    assert kind.decode(loads(text.encode())) == value


@pytest.mark.parametrize(
    ("kind", "text", "message"),
    [
        (BYTES, '"Y"', "illegal base64 data at input byte 0"),
        (BYTES, '"-/8="', "illegal base64 data at input byte 0"),
        (BYTES, '"YQ="', "illegal base64 data at input byte 3"),
        (BYTES, '"YQ=a"', "illegal base64 data at input byte 2"),
        (BYTES, '"YWFh="', "illegal base64 data at input byte 4"),
        (BYTES, '"YQ==YQ=="', "illegal base64 data at input byte 4"),
        (BYTES, '"Y Q="', "illegal base64 data at input byte 1"),
        (BYTES, "1234", "cannot unmarshal number"),
        (TEXT, "1", "cannot unmarshal number"),
        (BYTES, "{}", "cannot unmarshal object"),
        (TEXT, "true", "cannot unmarshal bool"),
        (BYTES, '"Y!Q="', "illegal base64 data at input byte 1"),
        (BOOLEAN, '"false"', "cannot unmarshal string"),
        (INT64, "true", "cannot unmarshal bool"),
        (INT64, "1.5", "cannot unmarshal number 1.5"),
        (INT64, "1e-1", "cannot unmarshal number 1e-1"),
        (INT64, "1e999999999", "cannot unmarshal number 1e999999999"),
        (INT64, "9223372036854775808", "into Go value of type int64"),
        (UINT64, "-1", "into Go value of type uint64"),
        (ORDER, '"DOWN"', "for enum Order"),
        (ORDER, "true", "cannot unmarshal bool"),
        pytest.param(INT64, "1" * 5000, "into Go value of type int64", id="too many digits for int()"),
        (Repeated(TEXT), '"ab"', "cannot unmarshal string"),
        (MESSAGE, "[]", "cannot unmarshal array"),
    ],
)
def test_invalid_values_are_refused(kind: Kind, text: str, message: str) -> None:
    with pytest.raises(JsonError, match=message):
        kind.decode(loads(text.encode()))


@pytest.mark.parametrize(
    ("kind", "value", "text"),
    [
        (INT64, 5, '"5"'),
        (UINT32, 5, "5"),
        (Repeated(ORDER), [0, 1, 2, -1], '["NONE","UP",2,-1]'),
        (MESSAGE, {"b": 2, "a": 0, "range_end": "x"}, '{"range_end":"x","b":"2"}'),
        (MESSAGE, {"inner": {}}, '{"inner":{}}'),
    ],
)
def test_values_are_written(kind: Kind, value: Any, text: str) -> None:
    assert kind.encode(value) == text


def test_a_request_that_is_too_deep_does_not_affect_the_next_one() -> None:
    message = Message()
    message.add("a", Nested(message, levels=2))
    for _ in range(2):
        assert message.decode(loads(b'{"a":{"a":{}}}')) == {"a": {"a": {}}}
        with pytest.raises(JsonError, match="exceeded max depth"):
            message.decode(loads(b'{"a":{"a":{"a":{}}}}'))


@pytest.mark.parametrize(
    ("kind", "text"),
    [(BYTES, "true"), (TEXT, "[]"), (INT64, "9" * 5000), (ORDER, "true")],
    ids=["bytes", "text", "number", "name"],
)
def test_a_value_of_another_type_or_size_is_a_json_error(kind: Kind, text: str) -> None:
    with pytest.raises(JsonError, match="cannot unmarshal"):
        kind.decode(loads(text.encode()))
