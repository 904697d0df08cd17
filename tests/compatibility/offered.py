"""Prints what the checkout in the working directory offers to other people's programs, one thing on each line.

To record a release, run this file in a checkout of it, and save the output beside this file as `VERSION.txt`.
"""

import asyncio
import enum
import importlib
import inspect
import re
import sys
from pathlib import Path
from unittest.mock import patch

PACKAGES = ("raft", "cluster", "etcdpy.client", "etcdpy.client.v3", "etcdpy.registry", "etcdpy.testing")
MODULES = (
    "raft.describe",
    "raft.errors",
    "raft.messages",
    "etcdpy.client.errors",
    "etcdpy.testing.plugin",
    "etcdpy.testing.toxiproxy",
)
"""A package offers the names that it exports. These modules offer all names that they define."""


def python_names():
    for name in (*PACKAGES, *MODULES):
        module = importlib.import_module(name)
        defined = [key for key, value in vars(module).items() if getattr(value, "__module__", None) == name]
        for key in getattr(module, "__all__", getattr(module, "_MODULES", filter(is_public, defined))):
            yield from described(f"{name}.{key}", getattr(module, key))


def returned_classes():
    """Describes documented classes that users receive but never import or construct, such as a held lock."""
    from docs.tools import python_api

    for package in python_api.PACKAGES.values():
        for module, keys in package.returned.items():
            for key in keys.split():
                value = getattr(importlib.import_module(module), key)
                yield from described(f"{package.name}:{key}", value, with_constructor=False)


def is_public(name):
    return not name.startswith("_")


def described(name, value, with_constructor=True):
    yield f"name {name}"
    if inspect.isclass(value):
        ours = [base for base in value.__mro__ if base.__module__.startswith(PACKAGES)]
        yield from (f"base {name} {base.__name__}" for base in value.__mro__[1:] if issubclass(base, Exception))
        for key in {key for base in ours for key in (*vars(base), *vars(base).get("__annotations__", ()))}:
            if is_public(key):
                yield from described(f"{name}.{key}", getattr(value, key, None))
        defines_constructor = any({"__init__", "__new__"} & vars(base).keys() for base in ours)
        if with_constructor and defines_constructor and not issubclass(value, enum.Enum):
            yield from parameters(name, value)
    elif inspect.isroutine(value):
        yield from parameters(name, value)


def parameters(name, function):
    for position, parameter in enumerate(inspect.signature(function).parameters.values()):
        yield f"argument {name} {parameter.name}"
        if parameter.kind <= parameter.POSITIONAL_OR_KEYWORD:
            yield f"position {name} {parameter.name} {position}"
        if parameter.default is parameter.empty and parameter.kind not in (
            parameter.VAR_POSITIONAL,
            parameter.VAR_KEYWORD,
        ):
            yield f"required {name} {parameter.name}"


def server_flags():
    from etcdpy.server.config.config import FLAGS
    from etcdpy.server.config.foreign_flags import FOREIGN

    return (f"flag etcdpy --{flag.name}" for flag in (*FLAGS, *FOREIGN) if "*" not in flag.name)


def commands():
    from etcdpy.cli.etcdctl import program
    from etcdpy.cli.more import commands as more

    yield from flags_of("etcdpyctl", program.GLOBAL_FLAGS)
    for name in program.command_names():
        yield f"command etcdpyctl {name}"
        if command := program.find(name.split())[0]:
            yield from flags_of(f"etcdpyctl {name}", command.flags)
    yield from click_commands("etcdpyctl", more)


def flags_of(command, flags):
    return (f"flag {command} {name}" for flag in flags for name in (*flag.names, *flag.names_in_api_3))


def click_commands(name, command):
    yield f"command {name}"
    for parameter in command.params:
        yield from (f"flag {name} {flag}" for flag in (*parameter.opts, *parameter.secondary_opts) if flag[0] == "-")
    for child in command.list_commands(None) if hasattr(command, "list_commands") else ():
        yield from click_commands(f"{name} {child}", command.get_command(None, child))


async def routes_and_metrics():
    from etcdpy.server.http.app import App
    from tests.support.http_fakes import running_api

    with patch.object(App, "__init__", autospec=True, side_effect=App.__init__) as made:
        async with running_api() as api:
            await api.ask("PUT", "/v2/keys/a?value=1")
            await api.ask("GET", "/v2/keys/missing")
            metrics = (await api.ask("GET", "/metrics")).body.decode()
    found = [f"metric {name} {kind}" for name, kind in re.findall(r"(?m)^# TYPE (\S+) (\S+)", metrics)]
    for call in made.call_args_list:
        routes = call.args[1]
        port = "client" if "/snapshot" in routes else "peer" if "/members" in routes else "metrics"
        found += [f"route {port} {method} {path}" for path, route in routes.items() for method in route.methods or "*"]
    return found


def make_targets():
    return (f"make {name}" for name in re.findall(r"(?m)^([a-z][\w-]*):", Path("Makefile").read_text()))


if __name__ == "__main__":
    sys.path.insert(0, str(Path.cwd()))
    lines = {*python_names(), *returned_classes(), *server_flags(), *commands(), *make_targets()}
    lines.update(asyncio.run(routes_and_metrics()))
    print("\n".join(sorted(lines)))
