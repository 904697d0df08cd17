"""A watch of v2 notices after an interruption that its store has another past."""

import pytest

from etcdpy.client import Event, Resync
from etcdpy.client.watching import Watching
from tests.etcdpy.client.dialogue import END, Dialogue, file, found, refusal, stream
from tests.etcdpy.client.script import BROKEN

LATER = {"action": "set", "node": file("/a", "later", 9, 9)}


@pytest.mark.parametrize("end", [BROKEN, END])
@pytest.mark.parametrize(
    ("steps", "kind"),
    [
        (lambda: [found(file("/a", "old"))], Event),
        (lambda: [found(LATER["node"], 9)], Event),
        (lambda: [refusal(100, 9), stream(LATER, index=9)], Event),
        (lambda: [refusal(100, 9), stream(None, index=8)], Event),
        (lambda: [found(file("/a", "other"))], Resync),
        (lambda: [refusal(100)], Resync),
        (lambda: [refusal(100, 9), stream(None, index=9)], Resync),
    ],
)
def test_a_difference_without_an_event_is_a_resync(end, steps, kind):
    member = Dialogue(found(file("/a", "old")), stream(end), stream(LATER), *steps(), stream(), refusal(100))
    assert type(member.play(Watching(member.session, "/a", recursive=False, after=None).next())) is kind
