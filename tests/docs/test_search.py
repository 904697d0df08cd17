"""The search of the site that `make docs` has built, in a browser: a pasted message leads to its cure."""

from __future__ import annotations

import re
import shutil
from collections.abc import Iterator
from http.server import SimpleHTTPRequestHandler

import pytest
from playwright.sync_api import Locator, Page, expect, sync_playwright

from tests.support.cluster import DEADLINE_SECONDS
from tests.support.documentation import ROOT
from tests.support.servers import HttpServer

SITE = ROOT / "build/docs/site"
CHROMIUM = shutil.which("chromium")
TIMEOUT = DEADLINE_SECONDS * 1000
FIRST_RESULTS = {
    "Its directory or its port is in use": 'etcdpy: data directory "/srv/shop-7/db" is in use by another process',
    "A key is missing, or a condition fails": "Error:  100: Key not found (/invoices/2031) [4711]",
    "A peer is unreachable": '{"level":"warn","ts":"2031-01-05T10:11:12Z","msg":"peer lost","peer":"91bc3c398fb3c146"}',
    "Its settings are wrong": "flag provided but not defined: --frobnicate <x>",
    "A snapshot file is refused": "revision 48213 is missing, although it is not compacted",  # only in cures.toml
    "Troubleshooting": "troublesh",
}
TOPICS = {
    "service discovery": "docs/services/containers",
    "point-in-time recovery": "run/(backups|recovery)",
    "disaster recovery": "docs/run/recovery",
    "high availability": "docs/expect/reliability",
    "graceful shutdown": "docs/reference/run/member",
    "RBAC": "run/security",
    "slow disk": "docs/(expect/reliability|troubleshooting)",
    "Procfile": "docs/getting-started",
}

pytestmark = [
    pytest.mark.long,
    pytest.mark.skipif(not CHROMIUM, reason="chromium is not installed"),
    pytest.mark.skipif(not SITE.exists(), reason="the site is not built: make docs"),
]


@pytest.fixture(scope="module")
def url() -> Iterator[str]:
    with HttpServer(SimpleHTTPRequestHandler, directory=SITE) as server:
        yield f"{server.url}/docs/getting-started.html"


@pytest.fixture(scope="module")
def tab(url: str) -> Iterator[Page]:
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=CHROMIUM, args=["--no-sandbox", "--disable-gpu"])
        tab = browser.new_page(reduced_motion="reduce")
        tab.goto(url)
        tab.locator("[data-md-component=search]").click()
        yield tab
        browser.close()


def titles_for(tab: Page, query: str) -> Locator:
    tab.get_by_role("combobox").fill(query)
    return tab.locator("[role=option] h2")


@pytest.mark.parametrize("title", FIRST_RESULTS)
def test_the_first_result_is_the_right_section(tab: Page, title: str) -> None:
    expect(titles_for(tab, FIRST_RESULTS[title]).first).to_have_text(title, timeout=TIMEOUT)


@pytest.mark.parametrize("topic", TOPICS)
def test_a_standard_term_finds_its_page_first(tab: Page, topic: str) -> None:
    expect(titles_for(tab, "")).to_have_count(0, timeout=TIMEOUT)
    link = titles_for(tab, topic).first.locator("xpath=ancestor::a")
    expect(link).to_have_attribute("href", re.compile(rf"{TOPICS[topic]}\.html"), timeout=TIMEOUT)
