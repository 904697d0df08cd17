"""Which advertised URLs a client uses."""

import pytest

from etcdpy.client.discovery import Discovery
from etcdpy.client.endpoints import Endpoints
from etcdpy.client.http import Answer
from tests.etcdpy.client.script import REFUSED, Script, answer


@pytest.mark.parametrize("own", ["0", None], ids=["v3", "v2"])
@pytest.mark.parametrize(
    ("given", "advertised", "start_times", "learned"),
    [
        ("localhost:9", "localhost:1", {}, ""),
        ("mapped:9", "a:1", {}, ""),
        ("mapped:9", "a:1 b:1 c:1", {}, "b:1 c:1"),
        ("mapped:7 mapped:8 mapped:9", "a:1 b:1 c:1", {}, ""),
        ("a:1", "localhost:1 localhost:1", {}, ""),
        ("a:1", "a:1 0.0.0.0:1 [::1]:1 b:1", {}, "b:1"),
        ("127.0.0.1:1", "localhost:1 localhost:2", {}, "localhost:2"),
        ("localhost:9", "localhost:1 localhost:2", {}, ""),
        ("localhost:9", "localhost:1 localhost:2", {"localhost:9": 5, "localhost:1": 6}, ""),
        ("localhost:9", "localhost:1 localhost:2", {"localhost:9": 5, "localhost:1": 5}, "localhost:2"),
    ],
)
def test_the_first_member_is_asked(own, given, advertised, start_times, learned):
    def reply(url):
        if script.asked[-1].request.target == "/v2/stats/self":
            return answer({"id": "0"})
        assert script.asked[-1].request.anonymous
        if (started := start_times.get(url.removeprefix("http://"))) is None:
            return REFUSED
        metrics = Answer()
        metrics.feed(b"HTTP/1.1 200 OK\r\n\r\nprocess_start_time_seconds %d\n" % started)
        return metrics

    script, endpoints = Script(reply), Endpoints(f"http://{name}" for name in given.split())
    members = {str(number): [f"http://{name}"] for number, name in enumerate(advertised.split())}
    script.play(Discovery(endpoints).learn(endpoints.current, own, members, 1.0))
    assert [one.name for one in endpoints.known if one.learned] == learned.split()
