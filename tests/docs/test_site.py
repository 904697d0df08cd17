"""What `make docs` gives to the site's generator. `make docs` itself runs in CI."""

import re
import tomllib

import pytest

from docs.tools.site import ROOT, BrokenLink, collect


def collected(tmp_path, files):
    for name, text in files.items():
        (tmp_path / "root" / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / "root" / name).write_text(text)
    pages = tmp_path / "pages"
    collect(tmp_path / "root", pages)
    return {str(file.relative_to(pages)): file.read_text() for file in pages.rglob("*") if file.is_file()}


def test_links_to_source_files_and_folders_lead_to_pages_that_show_them(tmp_path):
    guide = "[a](../src/a.py) [b](../src/) [c](../src/DESIGN.md#x) `[d](none)` [e](https://example.com/e.py)"
    files = {"docs/guide.md": guide, "src/a.py": "f[0](x)", "src/DESIGN.md": "# X", "unlinked.py": ""}
    pages = collected(tmp_path, files)
    assert set(pages) == {"docs/guide.md", "src/a.py.md", "src/README.md", "src/DESIGN.md"}
    assert pages["docs/guide.md"] == guide.replace("a.py)", "a.py.md)").replace("src/)", "src/README.md)")
    assert "py\nf[0](x)\n```" in pages["src/a.py.md"]
    assert "(a.py.md)" in pages["src/README.md"]


def test_a_block_stays_in_its_numbered_item(tmp_path):
    pages = collected(tmp_path, {"README.md": "1. a\n\n   b\n2. c\n\nd\n   e\n"})
    assert pages["README.md"] == "1. a\n\n    b\n2. c\n\nd\n   e\n"


@pytest.mark.parametrize("path", ["missing.py", "../root/../"])
def test_a_link_to_no_file_of_the_repository_fails_and_names_its_page(tmp_path, path):
    with pytest.raises(BrokenLink, match=re.escape(f"README.md: the link to {path}")):
        collected(tmp_path, {"README.md": f"[a]({path})"})


def test_the_navigation_has_each_page_of_the_manual():
    navigation = tomllib.loads((ROOT / "docs/tools/zensical.toml").read_text())["project"]["nav"]
    pages = set(ROOT.glob("docs/**/*.md")) - set(ROOT.glob("docs/decisions/0*.md"))
    assert set(re.findall(r"docs/[\w/-]+\.md", str(navigation))) == {str(page.relative_to(ROOT)) for page in pages}
