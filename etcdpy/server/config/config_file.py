"""Reads a configuration file in etcd's YAML format (etcd 3.4 and 3.5: embed/config.go).

The names are those of the flags. TLS settings are in two sections, or outside of them under their flags' names. An
empty value means the default. etcd ignores every unknown name. Here it gets a warning, but a misspelled setting is an
error: without it, the member could start with the wrong data directory, or without its TLS.

The file is only composed to YAML nodes, never constructed to objects. So each value keeps its text and its line, and
`fast-lane: on` is not taken for a boolean.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from decimal import Decimal
from typing import Any, Final

from etcdpy.base.golang.quote import quote
from etcdpy.server.config.flag_values import Adjusted, boolean, names, optional, text, unicode_text
from etcdpy.server.config.flags import PREFIX, ConfigError, Flag, Given, find_flag, similar_name

Node = Any
"""A node of PyYAML, which is imported only if there is a file."""

_SAME: Final = (
    *("cert-file", "key-file", "client-cert-auth", "trusted-ca-file", "auto-tls", "ca-file"),
    *("client-cert-file", "client-key-file"),
)
SECTIONS: Final[Mapping[str, Mapping[str, str]]] = {
    "client-transport-security": {
        **{name: name for name in _SAME},
        "crl-file": "client-crl-file",
        "allowed-cn": "client-cert-allowed-cn",
        "allowed-hostname": "client-cert-allowed-hostname",
    },
    "peer-transport-security": {
        **{name: f"peer-{name}" for name in (*_SAME, "crl-file", "skip-client-san-verification")},
        "allowed-cn": "peer-cert-allowed-cn",
        "allowed-hostname": "peer-cert-allowed-hostname",
    },
    "socket-options": {"reuse-port": "socket-reuse-port", "reuse-address": "socket-reuse-address"},
}
"""For each section, the names of its settings, and their flags."""
_FOR_BOTH: Final = {"cipher-suites": "cipher-suites"}
"""Accepted in both sections, but belongs outside of them."""

_DISCOVERY: Final = "discovery-config"
_DISCOVERY_GROUPS: Final = ("client", "secure", "auth")
"""The sections within it. Their settings have the names of the flags, without `discovery-`."""

_OLD_SAMPLE: Final = "peer-client-cert-auth"
"""etcd's sample file had this wrong name in its section, where etcd ignores it."""

_MISSPELLED: Final = 0.75
"""The similarity from which an unknown name counts as a misspelling."""
_BOOLEANS: Final = {
    **dict.fromkeys(("true", "yes", "y", "on"), "true"),
    **dict.fromkeys(("false", "no", "n", "off"), "false"),
}
_FLOAT: Final = re.compile(r"[-+]?[0-9]{1,20}(\.[0-9]{0,20})?([eE][-+]?[0-9]{1,2})?")
_TEXTS: Final = (text, unicode_text, optional)
_DEEPEST_MERGE: Final = 10
_UNDECODED: Final = "\ufffd"


def decode(data: bytes) -> str:
    """The text of a file in UTF-8, UTF-16 or UTF-32. Other encodings are harmless in comments."""
    return data.decode(json.detect_encoding(data), "replace")


def read_config_file(flags: Sequence[Flag], path: str, read_file: Callable[[str], str]) -> Given:
    """`read_file` returns the file's text. Raises ConfigError."""
    try:
        content = read_file(path)
    except OSError as error:
        raise ConfigError(f"cannot read the configuration file {path}: {error.strerror}") from None
    except UnicodeDecodeError:
        raise ConfigError(f"{path}: invalid YAML: the text is not UTF-8") from None
    given = Given({}, [])
    first, *others = _compose(path, content) or [None]
    for flag, name, node in _settings(flags, first, path, given.warnings):
        _take(given, flag, name, node, path)
    given.warnings.extend(
        f"{_place(each, path)}: only the first YAML document is read" for each in others if each.value
    )
    return given


def _settings(
    flags: Sequence[Flag], document: Node, path: str, warnings: list[str]
) -> Iterator[tuple[Flag, str, Node]]:
    """Yields each flag with its name in the file and its value. Sections come last, so that their values count."""
    by_name = {flag.name: flag for flag in flags}
    for place, name, node in sorted(_entries(document, path), key=lambda entry: entry[1] in SECTIONS):
        if name in SECTIONS:
            section = {inner: by_name[flag] for inner, flag in {**SECTIONS[name], **_FOR_BOTH}.items()}
            yield from _in_section(section, name, node, path, warnings)
        elif name == _DISCOVERY:
            yield from _in_discovery(flags, node, path, warnings)
        elif flag := find_flag(flags, name):
            yield flag, name, node
        else:
            used = [*SECTIONS, _DISCOVERY, *(flag.name for flag in flags if not flag.ignored and not flag.removed)]
            warnings.append(_unknown(place, name, "", used))


def _in_section(
    section: Mapping[str, Flag], title: str, entries: Node, path: str, warnings: list[str]
) -> Iterator[tuple[Flag, str, Node]]:
    for place, name, node in _entries(entries, path):
        if name == _OLD_SAMPLE:
            warnings.append(f"{place}: {name} is ignored, as in etcd: its name in this section is client-cert-auth")
        elif flag := section.get(name) or find_flag(section.values(), name):
            yield flag, name, node
        else:
            warnings.append(_unknown(place, name, f" in {title}", list(section)))


def _in_discovery(
    flags: Sequence[Flag], entries: Node, path: str, warnings: list[str], depth: int = 0
) -> Iterator[tuple[Flag, str, Node]]:
    known = {flag.name.removeprefix("discovery-"): flag for flag in flags if flag.name.startswith("discovery-")}
    known["username"] = known["user"]
    if depth:
        del known["token"]  # there, it is the token of a login
    for place, name, node in _entries(entries, path, depth):
        if name in _DISCOVERY_GROUPS:
            yield from _in_discovery(flags, node, path, warnings, depth + 1)
        elif name in known:
            yield known[name], name, node
        elif not _is_empty(node):
            warnings.append(_unknown(place, name, f" in {_DISCOVERY}", _DISCOVERY_GROUPS))


def _unknown(place: str, name: str, within: str, known: Sequence[str]) -> str:
    """The warning. Raises ConfigError for a misspelling."""
    if meant := similar_name(known, name.replace("_", "-"), _MISSPELLED):
        raise ConfigError(f"{place}: unknown name {name}{within} (did you mean {meant}?)")
    return f"{place}: unknown name {name}{within} is ignored"


def ignored_beside_file(command_line: Given, environ: Mapping[str, str], used: Sequence[str]) -> Iterator[str]:
    """Warnings about all flags and variables that have no effect because there is a configuration file, except for the
    flags in `used`."""
    for name in command_line.settings:
        if name not in used:
            yield f"--{name} is ignored: there is a configuration file"
    for variable, value in sorted(environ.items()):
        is_used = variable == "ETCD_CONFIG_FILE" and not command_line.values.get("config-file")
        if variable.startswith(PREFIX) and value and not is_used:
            yield f"environment variable {variable} is ignored: there is a configuration file"


def _compose(path: str, content: str) -> list[Node]:
    """Returns the documents."""
    import yaml  # late, because most members start without a file

    # Like etcd's parser, libyaml accepts tabs between tokens, as in JSON. PyYAML's own has better messages.
    loader = getattr(yaml, "CSafeLoader", yaml.SafeLoader) if "\t" in content else yaml.SafeLoader
    try:
        return list(yaml.compose_all(content, Loader=loader))
    except yaml.MarkedYAMLError as error:
        line = f", line {error.problem_mark.line + 1}" if error.problem_mark else ""
        raise ConfigError(f"{path}{line}: invalid YAML: {error.problem}") from None
    except (yaml.YAMLError, RecursionError) as error:
        raise ConfigError(f"{path}: invalid YAML: {str(error).splitlines()[0]}") from None


def _entries(node: Node | None, path: str, depth: int = 0) -> Iterator[tuple[str, str, Node]]:
    """Yields the place of each entry for messages, its name and its value. As in etcd, the case of a name doesn't
    matter, and `<<` adds the entries of other mappings."""
    if node is None or _is_empty(node):
        return
    if node.id != "mapping" or depth > _DEEPEST_MERGE:
        raise ConfigError(f"{_place(node, path)}: expected lines with a name and a value, such as 'name: infra1'")
    merged: list[Node] = []
    for key, value in node.value:
        if key.id != "scalar":
            raise ConfigError(f"{_place(key, path)}: expected a name")
        if key.value == "<<":
            merged += value.value if value.id == "sequence" else [value]
        else:
            yield _place(key, path), key.value.lower(), value
    taken = {key.value.lower() for key, _ in node.value}
    for place, name, value in (entry for each in merged for entry in _entries(each, path, depth + 1)):
        if name not in taken:
            taken.add(name)
            yield place, name, value


def _place(node: Node, path: str) -> str:
    return f"{path}, line {node.start_mark.line + 1}"


def _take(given: Given, flag: Flag, name: str, node: Node, path: str) -> None:
    """Adds a setting, unless the file has the default. `name` is the one in the file."""
    place = _place(node, path)
    if _is_empty(node):
        return
    if flag.ignored or flag.removed:
        given.warnings.append(f"{place}: {name} is ignored: {flag.ignored or flag.removed.replace('--', '')}")
        given.warnings.extend(_value_warnings(flag, name, node, place))
        return
    value = _text(flag, name, node, place)
    if _UNDECODED in value:
        raise ConfigError(f"{place}: invalid value {quote(value)} for {name}: the text is not UTF-8")
    if flag.name in given.settings and given.settings[flag.name].text != value:
        given.warnings.append(f"{place}: {name} is given twice: as in etcd, the last value counts")
    try:
        given.add(flag, flag.name, value, path)
    except ValueError as error:
        raise ConfigError(f"{place}: invalid value {quote(value)} for {name}: {error}") from None


def _value_warnings(flag: Flag, name: str, node: Node, place: str) -> Iterator[str]:
    """An invalid value of an ignored setting is no error."""
    if node.id != "scalar":
        return
    try:
        value = flag.parse(_plain(flag, str(node.value)))
    except ValueError as error:
        value = Adjusted(None, str(error))
    if isinstance(value, Adjusted):
        yield f"{place}: invalid value {quote(str(node.value))} for {name}: {value.warning}"


def _is_empty(node: Node) -> bool:
    return not node.value or node.tag == "tag:yaml.org,2002:null"


def _text(flag: Flag, name: str, node: Node, place: str) -> str:
    """The value as on the command line. A list is joined with commas."""
    if node.id == "scalar":
        return str(node.value) if node.style else _plain(flag, str(node.value))
    if node.id == "mapping":
        raise ConfigError(f"{place}: invalid value for {name}: must not be a mapping")
    texts = [str(each.value) for each in node.value]
    if flag.parse in _TEXTS or any(each.id != "scalar" for each in node.value):
        raise ConfigError(f"{place}: invalid value [{', '.join(texts)}] for {name}: must not be a list")
    if flag.parse is names:
        texts = ['"{}"'.format(each.replace('"', '""')) if "," in each or not each else each for each in texts]
    return ",".join(texts)


def _plain(flag: Flag, value: str) -> str:
    """A value without quotes can be a boolean in YAML's words, or a whole number such as `8e+09` from a template."""
    if flag.parse is boolean:
        return _BOOLEANS.get(value.lower(), value)
    if flag.parse in (*_TEXTS, names) or value.isdecimal() or not _FLOAT.fullmatch(value):
        return value
    return str(int(number)) if (number := Decimal(value)) == int(number) else value
