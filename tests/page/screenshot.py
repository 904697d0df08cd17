"""Makes the README's picture, on a cluster that Kubernetes has filled: `python -m tests.page.screenshot`."""

import contextlib
import re
from pathlib import Path

from playwright.sync_api import expect, sync_playwright

from tests.support.cluster import Cluster
from tests.support.kubernetes import kubernetes
from tests.support.programs import program

FILE = Path(__file__).parents[2] / "docs" / "images" / "page.png"


@contextlib.contextmanager
def filled_page():
    with (
        Cluster(3) as cluster,
        kubernetes(cluster.directory / "kube", cluster.endpoints) as kube,
        sync_playwright() as playwright,
    ):
        kube.kubectl("create", "deployment", "web", "--image=nginx", "--replicas=3")
        kube.kubectl("create", "configmap", "web", "--from-literal=color=blue")
        kube.kubectl("patch", "configmap", "web", "--patch", '{"data": {"color": "pink"}}')
        browser = playwright.chromium.launch(executable_path=program("chromium"), args=["--no-sandbox"])
        page = browser.new_page(viewport={"width": 1200, "height": 940})
        page.goto(f"{cluster.endpoints[0]}/ui#/v3//registry/")
        expect(page.get_by_role("treeitem", name="pods")).to_be_attached(timeout=60_000)
        yield page
        browser.close()


def show_a_change(page):
    for name in ("configmaps", "default", "web"):
        page.get_by_role("treeitem", name=re.compile(f"^{name} ")).first.click()
    expect(page.get_by_label("Changes")).to_be_visible()


if __name__ == "__main__":
    with filled_page() as page:
        show_a_change(page)
        page.screenshot(path=FILE)
