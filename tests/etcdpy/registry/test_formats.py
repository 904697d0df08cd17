from dataclasses import replace

import pytest

from etcdpy.registry.formats import Format, read, skydns_directory, write
from etcdpy.registry.instance import CRITICAL, Instance, split_port, with_port

WEB = Instance("web", "a", "10.0.0.1", 80, "udp", ["v2"], {"zone": "east"}, CRITICAL, "host1", 1_700_000_000)


def test_json_keeps_everything() -> None:
    assert read("web", "a", write(WEB, Format.JSON)) == WEB


def test_the_formats_of_registrator() -> None:
    assert write(WEB, Format.REGISTRATOR) == "10.0.0.1:80"
    assert write(WEB, Format.SKYDNS) == '{"host":"10.0.0.1","port":80}'


def test_an_ipv6_address_has_brackets_in_the_plain_format() -> None:
    instance = Instance("web", "a", "fd00::1", 80)
    assert write(instance, Format.REGISTRATOR) == "[fd00::1]:80"
    assert read("web", "a", "[fd00::1]:80") == instance


@pytest.mark.parametrize("value", ["10.0.0.1:53", '{"host":"10.0.0.1","port":53}'])
def test_the_ids_of_registrator_tell_host_and_protocol(value: str) -> None:
    instance = read("dns", "host1:dns.1:53:udp", value)
    assert instance == Instance("dns", "host1:dns.1:53:udp", "10.0.0.1", 53, "udp", host="host1")


def test_further_fields_of_skydns_become_attributes() -> None:
    instance = read(
        "web", "a", '{"host": "web.example.org", "port": 80, "priority": 5, "text": "hi", "mail": true, "group": []}'
    )
    assert instance is not None
    assert instance.attributes == {"priority": "5", "text": "hi"}


def test_only_address_and_port_are_necessary() -> None:
    assert read("web", "a", '{"address": "10.0.0.1", "port": 80}') == Instance("web", "a", "10.0.0.1", 80)


@pytest.mark.parametrize(
    "value",
    [
        "",
        "hello",
        ":80",
        "10.0.0.1:",
        "10.0.0.1:65536",
        "10.0.0.1:0065536",
        pytest.param("10.0.0.1:" + "0" * 5000, id="zeros"),
        "10.0.0.1:" + "9" * 5000,
        "{",
        "{}",
        "[" * 100_000,
        '{"a":' * 100_000,
        '{"address": "", "port": 80}',
        '{"address": "10.0.0.1"}',
        '{"address": "10.0.0.1", "port": true}',
        '{"address": "10.0.0.1", "port": 80, "tags": "v2"}',
        '{"address": "10.0.0.1", "port": 80, "attributes": {"a": 1}}',
        '{"address": "10.0.0.1", "port": 80, "health": "good"}',
        '{"host": 7}',
        '{"host": ""}',
        '{"host": "10.0.0.1", "port": "80"}',
        "10.0.0.1:²",
        '{"address": 7, "port": 80}',
        '{"address": "10.0.0.1", "port": 80, "protocol": 6}',
        '{"address": "10.0.0.1", "port": 80, "host": null}',
        '{"address": "10.0.0.1", "port": 80, "tags": [2]}',
        '{"address": "10.0.0.1", "port": 80, "attributes": ["a"]}',
        '{"address": "10.0.0.1", "port": 80, "registered": 1.5}',
    ],
)
def test_other_values_are_no_instances(value: str) -> None:
    assert read("web", "a", value) is None


def test_the_directory_of_a_domain_is_reversed() -> None:
    assert skydns_directory("Services.internal.") == "/skydns/internal/services"


@pytest.mark.parametrize(("id", "host"), [("host1:web:80", "host1"), ("web:80", ""), ("dns-udp", "")])
def test_only_an_id_with_three_parts_tells_the_host(id: str, host: str) -> None:
    assert read("web", id, "10.0.0.1:65535") == Instance("web", id, "10.0.0.1", 65_535, "tcp", host=host)


def test_a_record_of_skydns_needs_no_port() -> None:
    assert read("web", "a", '{"host": "10.0.0.1"}') == Instance("web", "a", "10.0.0.1", 0)


def test_json_has_readable_text_and_no_unknown_time() -> None:
    text = write(replace(WEB, tags=["süd"], registered=None), Format.JSON)
    assert "süd" in text
    assert "registered" not in text


@pytest.mark.parametrize("place", [("10.0.0.1", 80), ("::1", 65_535), ("db.example", 0), ("", 8500)])
def test_host_and_port_are_read_as_they_are_written(place: tuple[str, int]) -> None:
    assert split_port(with_port(*place)) == place


@pytest.mark.parametrize(
    "text", ["", "80", "a:", "a:65536", "a:-1", "a:²", "::1", "[::1]", "::1]:80", "a:" + "9" * 5000]
)
def test_other_texts_are_no_host_and_port(text: str) -> None:
    assert split_port(text) is None
