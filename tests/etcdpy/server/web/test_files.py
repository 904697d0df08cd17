"""The files of the page arrive in the browser, and nothing else does."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from etcdpy.server.web import files
from tests.support.http_fakes import Api, run

TYPES = {"css": "text/css", "js": "text/javascript", "svg": "image/svg+xml"}


def test_the_page_names_files_that_exist_and_may_be_kept() -> None:
    async def scenario(api: Api) -> None:
        page = await api.ask("GET", "/ui")
        assert page.status == 200
        assert (page.header("Cache-Control"), page.header("Content-Type")) == ("no-store", "text/html; charset=utf-8")
        names = re.findall(r'(?:src|href)="([^"]+)"', page.body.decode())
        assert len(names) == 5
        for name in names:
            file = await api.ask("GET", name)
            assert file.status == 200, name
            assert "immutable" in (file.header("Cache-Control") or "")
            assert (file.header("Content-Type") or "").partition(";")[0] == TYPES[name.rpartition(".")[2]]
        assert (await api.ask("HEAD", "/ui")).status == 200

    run(scenario)


def test_only_own_files_run_and_no_other_page_shows_it_in_a_frame() -> None:
    async def scenario(api: Api) -> None:
        page = await api.ask("GET", "/ui")
        policy = page.header("Content-Security-Policy") or ""
        assert policy.startswith("default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self';")
        assert policy.endswith("base-uri 'none'; frame-ancestors 'none'; form-action 'none'")
        assert page.header("Referrer-Policy") == "no-referrer"
        for kind in ("Opener", "Resource"):
            assert page.header(f"Cross-Origin-{kind}-Policy") == "same-origin"
        assert "unsafe" not in policy
        assert page.header("X-Content-Type-Options") == "nosniff"

    run(scenario)


def test_no_other_files_are_served() -> None:
    async def scenario(api: Api) -> None:
        for path in ("/ui/files.py", "/ui/page/main.js", "/ui/..%2f..%2fREADME.md", "/ui/%2e%2e/%2e%2e/etc/passwd"):
            assert (await api.ask("GET", path)).status in (301, 404), path

    run(scenario)


def test_after_a_change_of_any_file_the_page_names_new_paths(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def page_with(script: str) -> bytes:
        (tmp_path / "page/main.js").write_text(script)
        return files._responses.__wrapped__()["/ui"].body

    (tmp_path / "page").mkdir()
    (tmp_path / files.START).write_text("{files}/page/main.js")
    monkeypatch.setattr(files, "FOLDER", tmp_path)
    assert page_with("old") == page_with("old") != page_with("new")


def test_every_view_draws_with_the_html_that_escapes_changes_of_direction() -> None:
    scripts = (files.FOLDER / "page").glob("*.js")
    assert [one.name for one in scripts if re.search(r"import {[^}]*\bhtml\b.*libraries", one.read_text())] == [
        "html.js"
    ]
