"""Finds out whether a test starts a process, for the marker `process` and `make test-unit`.

It reads the names in the code of the test and of its fixtures, and follows those that lead to other code of the tests.
"""

import functools
import inspect
import types

STARTERS = frozenset(
    {
        *("subprocess", "Popen", "multiprocessing", "fork", "forkpty", "create_subprocess_exec", "posix_spawnp"),
        *("run_in_child", "SnapshotSender", "open_server", "sync_playwright", "getfixturevalue"),
        *("posix_spawn", "why_impossible"),
    }
)
"""Names of the standard library, of etcdpy and of other packages that start a process. `getfixturevalue` chooses
between our server and etcd."""

STARTING_FIXTURES = frozenset({"pytester", "live", "needs_toxiproxy", "usual_priority"})

FOLLOWED = ("tests.", "bench.", "etcdpy.testing", "tools.compile", "etcdpy.registry.checks")


def starts_a_process(item):
    fixtures = (definitions[-1].func for definitions in item._fixtureinfo.name2fixturedefs.values())
    used = [fixture for fixture in fixtures if fixture.__name__ != "_real_starts"]
    functions = [inspect.unwrap(function) for function in (item.function, *used)]
    return not STARTING_FIXTURES.isdisjoint(item.fixturenames) or any(map(_reaches_a_starter, functions))


@functools.cache
def _reaches_a_starter(first):
    seen, waiting = set(), [first]
    while waiting:
        current = waiting.pop()
        if current not in seen:
            seen.add(current)
            is_starter, following = _uses(current)
            if is_starter:
                return True
            waiting += following
    return False


@functools.cache
def _uses(used):
    """Whether a function or class uses a starter itself, and the functions and classes that it uses."""
    if inspect.isclass(used):
        return False, _followed([*used.__bases__, *vars(used).values()])
    names = _names(used.__code__)
    values = [used.__globals__[name] for name in names if name in used.__globals__]
    for module in [value for value in values if inspect.ismodule(value) and value.__name__.startswith(FOLLOWED)]:
        values += [vars(module)[name] for name in names if name in vars(module)]
    return not STARTERS.isdisjoint(names), _followed(values)


def _followed(values):
    unwrapped = (vars(value).get("__wrapped__", value) if inspect.isfunction(value) else value for value in values)
    code = (value for value in unwrapped if inspect.isfunction(value) or inspect.isclass(value))
    return [value for value in code if value.__module__.startswith(FOLLOWED)]


def _names(code):
    inner = (constant for constant in code.co_consts if isinstance(constant, types.CodeType))
    return set(code.co_names).union(*map(_names, inner))
