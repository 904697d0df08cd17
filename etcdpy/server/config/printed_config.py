"""The output of `--print-config`: a configuration file with all settings, and where each value comes from."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from etcdpy.base.golang.quote import quote
from etcdpy.server.config.config_file import SECTIONS
from etcdpy.server.config.flag_values import boolean
from etcdpy.server.config.flags import Flag, Setting

DEFAULT = "default"


def config_file_text(flags: Iterable[Flag], settings: Mapping[str, Setting]) -> str:
    """Each line ends with the source of its value. The line of a section has the source of the first setting in it that
    was given. Flags without a setting have their default."""
    outside = {flag.name: flag for flag in flags}
    sections = {
        section: [(name, outside.pop(flag)) for name, flag in names.items() if flag in outside]
        for section, names in SECTIONS.items()
    }
    lines = [_line(name, flag, settings) for name, flag in outside.items()]
    for section, inner in sections.items():
        given = [settings[flag.name].source for _, flag in inner if flag.name in settings]
        lines.append(f"{section}: # {_comment(given[0]) if given else DEFAULT}")
        lines += [f"  {_line(name, flag, settings)}" for name, flag in inner]
    return "".join(f"{line}\n" for line in lines)


def _line(name: str, flag: Flag, settings: Mapping[str, Setting]) -> str:
    setting = settings.get(flag.name) or Setting(flag.parse(flag.default), flag.default, DEFAULT)
    value = f" {_yaml(flag, setting)}" if setting.text else ""
    return f"{name}:{value} # {_comment(setting.source)}"


def _yaml(flag: Flag, setting: Setting) -> str:
    """Numbers and booleans stand without quotes, as etcd needs them."""
    import yaml  # late, because most members never need it

    if flag.parse is boolean:
        return str(setting.value).lower()
    if isinstance(setting.value, int) and setting.text.removeprefix("-").isdecimal():
        return setting.text
    style = None if setting.text.isprintable() else '"'
    return yaml.safe_dump(setting.text, default_style=style, allow_unicode=True, width=float("inf")).splitlines()[0]


def _comment(source: str) -> str:
    return source if source.isprintable() else quote(source)
