"""Traefik decides about a whole service by the last `traefik.enable` among the tags of all its instances."""

import pytest

from etcdpy.registry.containers.traefik import tags_by_port


@pytest.mark.parametrize(("label", "tag"), [("True", "true"), ("1", "true"), ("FALSE", "false"), ("yes", "false")])
def test_the_label_that_enables_a_container_has_one_spelling(label, tag):
    """Otherwise, `yes` or `false` in one container would end the routes of the others with the same image."""
    tags = tags_by_port({"traefik.enable": label}, {(80, "tcp"): 8080}, is_named=False)
    assert tags == {(80, "tcp"): [f"traefik.enable={tag}"]}


@pytest.mark.parametrize("label", ["traefik.enabled", "traefik.consulcatalog.connect"])
def test_other_labels_for_the_whole_service_are_left_out(label):
    tags = tags_by_port({"traefik.enable": "true", label: "true"}, {(80, "tcp"): 8080}, is_named=False)
    assert tags == {(80, "tcp"): ["traefik.enable=true"]}
