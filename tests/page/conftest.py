"""A cluster as after `make run`, and a browser that visits one of its members."""

from __future__ import annotations

import base64
import hashlib
import shutil
from collections.abc import Callable, Iterator

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from playwright.sync_api import ConsoleMessage, Error, Page, ViewportSize, expect, sync_playwright

from etcdpy.client import Client
from tests.support.cluster import DEADLINE_SECONDS, STEADY, Cluster, Member

CHROMIUM = shutil.which("chromium") or ""
EXPECTED = ("net::ERR_", "status of 400", "status of 401", "status of 404", "status of 412")
"""The browser reports each failed request as an error. Tests cause them on purpose."""

DESKTOP = ViewportSize(width=1280, height=720)
PHONE = ViewportSize(width=390, height=800)

Visit = Callable[..., Page]

expect.set_options(timeout=DEADLINE_SECONDS * 1000)


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    if not CHROMIUM:
        pytest.skip("chromium is not installed")
    with Cluster(3, tls=True, flags=[STEADY, "--bcrypt-cost=4"]) as running:
        yield running


@pytest.fixture(scope="module")
def client(cluster: Cluster) -> Iterator[Client]:
    with cluster.client() as client:
        yield client


@pytest.fixture(scope="module")
def tab(cluster: Cluster) -> Iterator[Page]:
    """All tests use one tab, because a new window costs more than most tests. The page stores nothing in a browser."""
    flags = ["--no-sandbox", "--disable-gpu", "--disable-software-rasterizer", "--disable-site-isolation-trials"]
    flags.append("--host-resolver-rules=MAP *.test 127.0.0.1")

    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=CHROMIUM, args=[*flags, trust_in(cluster)])
        tab = browser.new_page(viewport=DESKTOP, reduced_motion="reduce")
        yield tab
        browser.close()


def trust_in(cluster: Cluster) -> str:
    """The flag that lets the browser trust the members' certificate. Without trust, it keeps no files in its cache."""
    key = x509.load_pem_x509_certificate((cluster.directory / "server.pem").read_bytes()).public_key()
    digest = hashlib.sha256(key.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)).digest()
    return f"--ignore-certificate-errors-spki-list={base64.b64encode(digest).decode()}"


@pytest.fixture
def expected() -> list[str]:
    """The browser errors that `visit` allows. A test adds those that only it causes."""
    return list(EXPECTED)


@pytest.fixture
def visit(tab: Page, cluster: Cluster, expected: list[str]) -> Iterator[Visit]:
    """Opens a view, such as `#/members`. No page may have an error, or break its Content Security Policy."""
    errors: list[str] = []

    def on_error(error: Error) -> None:
        errors.append(str(error))

    def on_message(message: ConsoleMessage) -> None:
        if message.type == "error":
            errors.append(message.text)

    def visit(view: str = "", member: Member = cluster.members[0], viewport: ViewportSize = DESKTOP) -> Page:
        tab.set_viewport_size(viewport)
        tab.goto(f"{member.endpoint}/ui{view}")
        return tab

    tab.on("pageerror", on_error)
    tab.on("console", on_message)
    yield visit
    tab.remove_listener("pageerror", on_error)
    tab.remove_listener("console", on_message)
    tab.goto("about:blank")
    tab.unroute_all()
    assert [error for error in errors if not any(text in error for text in expected)] == []


def log_in(page: Page, name: str, password: str) -> None:
    page.get_by_role("link", name="Log in").click()
    page.get_by_label("Name").fill(name)
    page.get_by_label("Password").fill(password)
    page.get_by_role("button", name="Log in").click()


def switch_on(page: Page) -> Page:
    page.get_by_role("switch", name="Edit").check()
    return page
