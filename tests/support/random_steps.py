"""Calls the methods of a machine in a random order, with random arguments. The seeds are the same in each test run.

Hypothesis has such machines, too. But it needs most of its time for drawing, and most of its runs are near copies.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from random import Random
from typing import Any, Protocol, TypeVar

Choices = Sequence[Any] | Callable[[Random], Any]
"""All values, or a function that draws one."""

Step = tuple[str, dict[str, Any]]
Method = TypeVar("Method", bound=Callable[..., None])


class Machine(Protocol):
    """Its first rule begins each run, and is not called again."""

    def check(self) -> None:
        """Asserts what must hold after each step."""


def rule(**arguments: Choices) -> Callable[[Method], Method]:
    """Marks a method as a step, and names the choices for its arguments."""

    def mark(method: Method) -> Method:
        vars(method)["arguments"] = arguments
        return method

    return mark


def built(kind: Callable[..., Any], *fields: Choices) -> Choices:
    return lambda random: kind(*(_drawn(field, random) for field in fields))


def one_of(*kinds: Choices) -> Choices:
    return lambda random: _drawn(random.choice(kinds), random)


def lists(elements: Choices, longest: int) -> Choices:
    return lambda random: [_drawn(elements, random) for _ in range(random.randint(0, longest))]


def _drawn(choices: Choices, random: Random) -> Any:
    return choices(random) if callable(choices) else random.choice(choices)


def run_random_steps(kind: type[Machine], runs: int, length: int) -> None:
    """A failure shows only the steps that it needs."""
    for seed in range(runs):
        steps = _steps(kind, Random(seed), length)
        if failure := _failure(kind, steps):
            for position in reversed(range(length + 1)):
                fewer = steps[:position] + steps[position + 1 :]
                if same := _failure(kind, fewer):
                    steps, failure = fewer, same
            failure.add_note("\n".join(f"{name}: {arguments}" for name, arguments in steps))
            raise failure


def _steps(kind: type[Machine], random: Random, length: int) -> list[Step]:
    """Each run prefers other rules, so that rare combinations occur."""
    rules = {name: method.arguments for name, method in vars(kind).items() if hasattr(method, "arguments")}
    first, *others = rules
    names = [first, *random.choices(others, [random.random() ** 2 for _ in others], k=length)]
    return [(name, {key: _drawn(choices, random) for key, choices in rules[name].items()}) for name in names]


def _failure(kind: type[Machine], steps: list[Step]) -> Exception | None:
    machine = kind()
    try:
        for name, arguments in steps:
            getattr(machine, name)(**arguments)
            machine.check()
    except Exception as failure:
        return failure
    return None
