"""docs/reference says what the code says."""

import importlib
import re

import pytest

from docs.tools import docstrings, markdown, python_api, reference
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


DOCUMENTED = '''
LIMIT = 1
"""LIMIT"""
def connect():
    """connect"""
    pass
class Failed(Exception):
    """Failed"""
    pass
class Store:
    """Store"""
    size: int
    """size"""
    def __init__(self):
        with lock:
            self.path = ""
            """self.path"""
    @property
    def is_open(self) -> bool:
        """is_open"""
        pass
    def get(self):
        """get"""
        pass
    def _private(self):
        pass
'''


@pytest.mark.parametrize("entry", ["LIMIT", "connect", "Failed", "Store", "size", "self.path", "is_open", "get"])
def test_the_generator_names_an_entry_without_a_docstring(entry, tmp_path, monkeypatch):
    def generate(package, source):
        (tmp_path / package).mkdir()
        (tmp_path / package / "__init__.py").write_text(f"from {package}.code import LIMIT, connect, Failed, Store")
        (tmp_path / package / "code.py").write_text(source)
        monkeypatch.setattr(python_api, "OURS", (package,))
        return python_api.page(python_api.Package(package, "Title", ""))

    monkeypatch.setattr(python_api, "ROOT", tmp_path)
    name = entry.replace(".", "_")  # the generator caches modules by name
    assert "#### `Store.get`" in generate(f"with_{name}", DOCUMENTED)
    with pytest.raises(ValueError, match=rf"without_{name}\.code, line \d+: {entry} .* needs a docstring"):
        generate(f"without_{name}", DOCUMENTED.replace(f'"""{entry}"""', ""))


def test_sections_alone_are_not_a_summary():
    assert not docstrings.has_summary("Raises:\n    KeyExists: The key exists.")


def test_sections_become_lists_and_examples_become_code():
    docstring = (
        "Read.\n\nArgs:\n    a, b: Two\n        lines: *.\n    c: One.\n\nReturns:\n    An item.\n\n"
        "Example:\n    if a:\n\n        b[0]\n\nA note."
    )
    assert docstrings.render(docstring) == (
        "Read.\n\n**Arguments:**\n\n- `a`, `b`: Two lines: \\*.\n- `c`: One.\n\n**Returns:** An item.\n\n"
        "**Example:**\n\n```python\nif a:\n\n    b[0]\n```\n\nA note."
    )


@pytest.mark.parametrize("name", python_api.PACKAGES)
def test_documented_arguments_are_in_the_signature(name):
    entries = [entry for entry in read(name).split("\n###") if "**Arguments:**" in entry]
    assert entries
    for entry in entries:
        signature, items = entry.split("```")[1], entry.split("**Arguments:**\n\n")[1].split("\n\n")[0]
        documented = {word for item in items.splitlines() for word in re.findall(r"\w+", item.partition(":")[0])}
        assert documented <= set(re.findall(r"(\w+):", signature))
