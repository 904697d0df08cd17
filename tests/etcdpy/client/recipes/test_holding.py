"""Random histories of one shared lock object agree with a model of the table in `holding.py`."""

import random
from contextlib import nullcontext
from contextvars import Context
from dataclasses import dataclass, field
from types import SimpleNamespace

import pytest

from etcdpy.client import KeyNotFound, LeaseLost, Unavailable
from etcdpy.client.recipes.holding import Claim, Holding
from etcdpy.client.recipes.keeping import Keeping, Phase

TTL = 30


class Key(Keeping):
    """Its cluster is a set, in which nothing expires by itself. A renewal's response arrives one step later."""

    key = "/l"

    def __init__(self, world):
        super().__init__(SimpleNamespace(timeout=1), TTL)
        self.world = world

    def begin(self):
        yield from ()
        self.world.request()
        self.world.keys.add(self)
        self._lives_from(self.world.time)
        self._phase = Phase.HELD

    def _refresh(self):
        model, sent = self.world.models[self], self.world.time
        assert model.state == "held", "a key was renewed after its loss or release"
        if self.world.is_up and self not in self.world.keys:
            model.state = "lost"
        self.world.request(self)
        yield
        model.expires = sent + TTL

    def withdraw(self, timeout=None):
        yield from ()
        self.world.request(self)
        self.world.keys.remove(self)

    _remove = withdraw

    def background(self):
        yield from self.keep()
        yield from self.discard()


@dataclass(eq=False)
class Thread:
    context: Context = field(default_factory=Context)
    waiting: object = None
    replaced: object = None

    def done(self):
        return False


@dataclass(eq=False)
class Model:
    thread: Thread
    is_block: bool
    deadline: float
    state: str = "queued"
    expires: float = 0
    is_told: bool = False
    is_asleep: bool = False
    claim: object = None

    def wake(self):
        self.is_asleep = False


class World:
    def __init__(self, seed):
        self.random = random.Random(seed)
        self.time, self.is_up, self.keys = 0.0, True, set()
        self.holding, self.keepers = Holding(Key(self)), []
        self.models, self.line, self.current, self.releasing = {}, [], None, []
        self.threads = [Thread() for _ in range(3)]
        self.seen = set()

    def request(self, key=None):
        if not self.is_up:
            raise Unavailable("no quorum", reasons={})
        if key and key not in self.keys:
            raise KeyNotFound("gone")

    def drop(self, model):
        self.line = [one for one in self.line if one is not model]

    def is_valid(self, model):
        return model.state == "held" and self.time < model.expires

    def tell(self, thread):
        if not (current := self.current):
            return False
        if self.is_valid(current):
            thread.replaced = None
            return True
        current.state, current.is_told = "lost", True
        if current.thread is thread and not current.is_block:
            self.drop(current)
        return False

    # What a thread does

    def look(self, thread):
        assert self.holding.look(thread) == self.tell(thread)

    def acquire(self, thread):
        seconds, is_block = self.random.choice([5, 100]), self.random.random() < 0.3
        thread.waiting = model = Model(thread, is_block, self.time + seconds)
        model.claim = Claim(Key(self), thread, model.wake, seconds, is_block)
        self.models[model.claim.keeping] = model
        self.holding.enqueue(model.claim)
        self.line.append(model)
        if self.current and self.current.is_told and not self.current.is_block:
            self.drop(self.current)
        self.wait(thread)

    def wait(self, thread):
        model, current = thread.waiting, self.current
        model.wake()
        if current and current.thread is thread and not self.tell(thread) and current.is_block and not model.is_block:
            self.drop(model)
            self.line.insert(0, model)
        if self.line[0] is model:
            assert self.holding.seconds_to_wait(model.claim) is None
            model.state = "pending"
        elif self.time >= model.deadline:
            with pytest.raises(TimeoutError):
                self.holding.seconds_to_wait(model.claim)
            self.seen.add("timeout")
            self.cancel(thread)
        else:
            assert 0 < self.holding.seconds_to_wait(model.claim) <= model.deadline - self.time
            model.is_asleep = True

    def cancel(self, thread):
        self.holding.leave(thread.waiting.claim)
        self.drop(thread.waiting)
        thread.waiting = None

    def begin(self, thread):
        model, lost = thread.waiting, self.current
        try:
            list(self.holding.begin(model.claim))
        except Unavailable:
            self.cancel(thread)
            return
        self.holding.acquired(model.claim)
        self.keepers.append(model.claim.keeping.background())
        if lost:
            assert lost.is_told
            assert lost.claim.keeping not in self.keys, "it would wait for its own key"
            assert lost.thread is thread or not lost.is_block, "two threads are inside the block"
            self.seen.add("reacquired in a block" if lost.is_block else "reacquired")
            model.is_block |= lost.is_block
            lost.thread.replaced = lost
            self.drop(lost)
        model.state, model.expires, self.current = "held", self.time + TTL, model
        thread.waiting = thread.replaced = None

    def release(self, thread):
        model, thread.replaced = thread.replaced or self.current, None
        claim = self.holding.release(thread, in_background=self.random.random() < 0.5)
        assert claim is (model and model.claim)
        if model is self.current:
            self.current = None
        else:
            self.seen.add("late release")
        if model:
            is_lost = not self.is_valid(model) or (self.is_up and claim.keeping not in self.keys)
            model.state = "released"
            with pytest.raises(LeaseLost) if is_lost else nullcontext():
                for sleep in claim.keeping.end():
                    self.time += sleep.seconds
            assert not self.is_up or claim.keeping not in self.keys
            self.releasing.append(model)

    # The steps of a history

    def run_a_thread(self):
        thread = self.random.choice(self.threads)
        actions = [self.look, self.look, self.acquire, self.acquire, self.release]
        if thread.waiting:
            actions = [self.begin if thread.waiting.state == "pending" else self.wait] * 5 + [self.cancel]
        thread.context.run(self.random.choice(actions), thread)

    def run_the_background(self):
        was_in_doubt = self.current and not self.is_valid(self.current)
        for keeper in self.keepers:
            next(keeper, None)
        if was_in_doubt and self.is_valid(self.current):
            self.seen.add("survived")
        while self.releasing:
            self.drop(model := self.releasing.pop())
            self.holding.leave(model.claim)

    def pass_time(self):
        self.time += self.random.choice([1, TTL / 3, TTL])

    def change_the_quorum(self):
        self.is_up = self.random.random() < 0.6

    def play(self):
        steps = self.run_a_thread, self.run_the_background, self.pass_time, self.change_the_quorum, self.keys.clear
        for step in self.random.choices(steps, [20, 10, 5, 2, 1], k=200):
            step()
            assert self.holding.is_acquired == bool(self.current)
            assert not self.current or self.holding.keeping is self.current.claim.keeping
            assert not (self.line and self.line[0].is_asleep), "a wakeup was lost"
        self.is_up = True
        for _ in range(3):
            self.run_the_background()
        assert not [key for key in self.keys if self.models[key].state == "lost"]


@pytest.mark.parametrize("seeds", [range(50), pytest.param(range(50, 2000), marks=pytest.mark.long)], ids=str)
def test_random_histories_agree_with_the_model(seeds, monkeypatch):
    for module in ("holding", "keeping"):
        monkeypatch.setattr(f"etcdpy.client.recipes.{module}.now", lambda: world.time)
    seen = set()
    for seed in seeds:
        world = World(seed)
        try:
            world.play()
        except BaseException as error:
            error.add_note(f"seed {seed}")
            raise
        seen |= world.seen
    assert seen == {"survived", "reacquired", "reacquired in a block", "late release", "timeout"}
