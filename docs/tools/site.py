"""Builds the site in build/docs/site with Zensical. `make docs` runs this with the packages of requirements-docs.txt.

The pages are written for the repository: they link to source files, and to pages outside docs/. Zensical sees only one
folder, and a browser would download a source file. So this module follows the links from the README, and copies what
they reach into one folder, with the same paths. There, a source file becomes a page that shows it, and a folder becomes
a list of its files.
"""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

from docs.tools import messages

ROOT = Path(__file__).parents[2]
IMAGES = (".png", ".svg")
NOT_SEARCHED = "---\nsearch:\n  exclude: true\n---\n"

_CODE_OR_LINK = re.compile(r"```.*?```|`[^`\n]+`|\]\((?!\w+:)(?P<path>[^)#\s]+)(?P<anchor>#[^)\s]*)?\)", re.DOTALL)
_NUMBERED_ITEM = re.compile(r"^\d\. .*(?:\n+   .*)+", re.MULTILINE)


class BrokenLink(Exception):
    """A link names no file of the repository. Zensical finds the wrong anchors."""


def collect(root: Path, folder: Path) -> None:
    """Fills `folder` with the pages at the top of `root` and in its docs/, and with all that their links reach."""
    root = root.resolve()
    waiting, done = [*root.glob("*.md"), *root.glob("docs/**/*.md")], set()
    while waiting:
        source = waiting.pop()
        if source in done:
            continue
        done.add(source)
        copy = folder / _page_of(source).relative_to(root)
        copy.parent.mkdir(parents=True, exist_ok=True)
        if source.suffix in IMAGES:
            shutil.copyfile(source, copy)
        else:
            text, targets = _with_links_to_pages(_as_markdown(source, root), _page_of(source), root)
            copy.write_text(text, encoding="utf-8")
            waiting += targets


def _page_of(source: Path) -> Path:
    if source.is_dir():
        return source / "README.md"
    return source if source.suffix in (".md", *IMAGES) else source.with_name(f"{source.name}.md")


def _as_markdown(source: Path, root: Path) -> str:
    if _page_of(source).is_file():
        return _NUMBERED_ITEM.sub(_indent, _page_of(source).read_text(encoding="utf-8"))
    title = f"{NOT_SEARCHED}# `{source.relative_to(root)}`\n\n"
    if source.is_dir():
        names = sorted(one.name for one in source.iterdir() if not one.name.startswith((".", "__pycache__")))
        return title + "".join(f"- [`{name}`]({name})\n" for name in names)
    return f"{title}````````{source.suffix[1:] or 'text'}\n{source.read_text(encoding='utf-8')}\n````````\n"


def _indent(item: re.Match[str]) -> str:
    """GitHub keeps a block with three spaces in its numbered item. Zensical's parser needs four."""
    return item[0].replace("\n   ", "\n    ")


def _with_links_to_pages(text: str, page: Path, root: Path) -> tuple[str, list[Path]]:
    """Also returns the targets."""
    targets: list[Path] = []

    def redirect(match: re.Match[str]) -> str:
        if match["path"] is None:
            return match[0]
        target = Path(os.path.normpath(page.parent / match["path"]))
        if not (target.exists() and target.is_relative_to(root)):
            raise BrokenLink(f"{page.relative_to(root)}: the link to {match['path']} leads to no file")
        targets.append(target)
        return f"]({os.path.relpath(_page_of(target), page.parent)}{match['anchor'] or ''})"

    is_source_file = text.startswith(NOT_SEARCHED) and page.name != "README.md"
    return (text if is_source_file else _CODE_OR_LINK.sub(redirect, text)), targets


def _extend_search(site: Path) -> None:
    index = json.loads((site / "search.json").read_bytes())
    sections = {section["location"]: section for section in index["items"]}
    for location, texts in messages.by_section(ROOT).items():
        if location not in sections:
            sys.exit(f"cures.toml: the site has no section {location}")
        sections[location]["messages"] = texts
    (site / "search.json").write_text(json.dumps(index))
    (worker,) = site.glob("assets/javascripts/workers/search.*.js")
    worker.write_bytes(worker.read_bytes() + b"\n" + Path(__file__).with_name("search.js").read_bytes())


def main() -> None:
    project = ROOT / "build" / "docs"
    shutil.rmtree(project, ignore_errors=True)
    try:
        collect(ROOT, project / "pages")
    except BrokenLink as error:
        sys.exit(str(error))
    for name, place in (("zensical.toml", project), ("site.css", project / "pages")):
        shutil.copy(Path(__file__).with_name(name), place)
    if code := subprocess.run([sys.executable, "-m", "zensical", "build", "--strict"], cwd=project).returncode:
        sys.exit(code)
    _extend_search(project / "site")
    print("To read the site at http://127.0.0.1:8000, run: python3 -m http.server -b 127.0.0.1 -d build/docs/site")


if __name__ == "__main__":
    main()
