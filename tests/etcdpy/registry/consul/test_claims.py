"""Whose word counts for the address of a node."""

import json

from etcdpy.registry.consul.hosts import Claim, claims_directories


def test_a_registrar_has_no_say_about_entries_below_another_prefix():
    read = claims_directories(["/services", "/other"])["/services/_registrars"]
    keys = ["/services/web/1", "/other/web/1", "/services-2/web/1"]
    claims = json.dumps({"host": "10.0.0.1", **dict.fromkeys(keys, "172.17.0.2:80")})
    assert read(["daemon"], claims) == {Claim("/services/web/1", "172.17.0.2:80", "10.0.0.1")}
