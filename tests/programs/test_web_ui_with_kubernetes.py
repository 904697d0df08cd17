"""The web UI in Chromium, on a cluster that Kubernetes has filled."""

from playwright.sync_api import expect

from tests.page.screenshot import filled_page, show_a_change


def test_objects_their_changes_and_leases_are_shown():
    with filled_page() as page:
        show_a_change(page)
        expect(page.get_by_label("Value")).to_contain_text("6b 38 73 00")
        expect(page.get_by_label("Revisions").get_by_role("button")).to_have_count(2)
        page.get_by_role("searchbox").fill("apiregistration.k8s.io/apiservices/v1.apps")
        page.get_by_role("treeitem", name="v1.apps").click()
        expect(page.get_by_label("Value")).to_contain_text('"kind": "APIService"')
        page.get_by_role("link", name="Leases").click()
        expect(page.get_by_role("row", name="/registry/masterleases/")).to_contain_text("15 s")
