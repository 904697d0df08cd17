"""docs/reference says what the code says."""

import importlib
import re

import pytest

from docs.tools import markdown, python_api, reference
from etcdpy.cli.main import command_names


def read(name):
    return (reference.FOLDER / name).read_text(encoding="utf-8")


@pytest.mark.parametrize("name", reference.PAGES)
def test_the_page_is_current(name):
    assert read(name) == reference.PAGES[name](), "run `make reference`"


def test_the_index_links_to_every_page_and_no_other_is_left():
    assert {file.name for file in reference.FOLDER.glob("*.md")} == {"README.md", *reference.PAGES}
    written = {str(file.relative_to(reference.FOLDER)) for file in reference.FOLDER.glob("*/*.md")}
    assert set(re.findall(r"\]\(([\w./-]+)\)", read("README.md"))) == {*reference.PAGES, *written}


@pytest.mark.parametrize(("name", "package"), python_api.PACKAGES.items(), ids=python_api.PACKAGES)
def test_every_exported_name_has_a_heading_and_every_exception_is_listed_as_one(name, package):
    module = importlib.import_module(package.name)
    others, _, exceptions = read(name).partition("\n## Exceptions\n")
    for exported in getattr(module, "__all__", None) or module._MODULES:
        value = getattr(module, exported)
        is_exception = isinstance(value, type) and issubclass(value, BaseException)
        assert f"\n### `{exported}`\n" in (exceptions if is_exception else others)


def test_every_command_has_a_heading():
    assert sorted(re.findall(r"^### `etcdpyctl (.+)`$", read("etcdpyctl.md"), re.MULTILINE)) == sorted(command_names())


def test_an_alias_in_a_signature_is_spelled_out_also_if_the_package_does_not_export_it():
    assert "Data: TypeAlias = str | bytes" in read("client-v3.md")
    assert "### `Modifier`" in read("client-v3.md")  # written as `keys.Modifier`


def test_a_default_is_shown_also_if_the_help_leaves_it_out():
    assert re.search(r"`--retry-interval MS` .*default: 2000", read("etcdpyctl.md"))


def test_a_help_text_stays_text():
    text = "--cors *: <key>\n  a|b [x] _y snake_case `*[a]`"
    assert markdown.line(text) == r"`--cors` \*: &lt;key> a\|b \[x\] \_y snake_case `*[a]`"
