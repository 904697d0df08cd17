"""A member asks for the size of the history at each tick, so the answer must not visit its events."""

from random import Random

import pytest

from etcdpy.server.v2.store.event import Event, NodeView
from etcdpy.server.v2.store.event_history import EventHistory


@pytest.mark.parametrize("capacity", [1, 64, 65, 200])
def test_the_size_of_the_values_is_counted_as_events_come_and_go(capacity):
    def node():
        return NodeView("/a", draw.choice([None, "x" * draw.randrange(1000)]), False, 1, 1)

    def size():
        nodes = [one for event in history.slots() if event for one in (event.node, event.prev_node) if one]
        return sum(len(one.value or "") for one in nodes)

    draw, history = Random(capacity), EventHistory(capacity)
    slots = [draw.choice([None, Event("set", node()), Event("set", node(), node())]) for _ in range(300)]
    for slot in slots:
        history.append(slot)
        assert history.value_bytes() == size()
    for loaded in (slots[:250], []):
        history.load(loaded, 300)
        assert history.value_bytes() == size()
