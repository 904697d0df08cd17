"""The form of the commands in the log. It never changes, because newer programs read the logs of older ones."""

from __future__ import annotations

from typing import Any

import pytest

from etcdpy.server.v3 import commands

FORMS = {
    "Range": (
        20,
        "key end limit revision sort_order sort_target keys_only count_only"
        " min_mod_revision max_mod_revision min_create_revision max_create_revision",
    ),
    "Put": (21, "key value lease prev_kv ignore_value ignore_lease"),
    "DeleteRange": (22, "key end prev_kv"),
    "Txn": (23, "compares success failure"),
    "Compact": (24, "revision"),
    "LeaseGrant": (25, "id ttl"),
    "LeaseRevoke": (26, "id"),
    "LeaseRenew": (27, "ids"),
    "LeaseExpire": (28, "ids"),
    "OnBehalf": (29, "caller command"),
    "Alarm": (30, "raises member kind"),
    "AuthEnable": (31, "secret"),
    "AuthDisable": (32, ""),
    "UserAdd": (33, "name password_hash"),
    "UserDelete": (34, "name"),
    "UserChangePassword": (35, "name password_hash"),
    "UserGrantRole": (36, "name role"),
    "UserRevokeRole": (37, "name role"),
    "RoleAdd": (38, "name"),
    "RoleDelete": (39, "name"),
    "RoleGrantPermission": (40, "name kind key end"),
    "RoleRevokePermission": (41, "name key end"),
    "Admitted": (42, "v2_login command"),
    "NewSecret": (43, "replaces secret"),
    "LeaseTime": (45, "until_ns outage_ns"),
}


@pytest.mark.parametrize("name", FORMS)
def test_a_command_keeps_its_number_and_the_order_of_its_fields(name: str) -> None:
    op, fields = FORMS[name]
    command: Any = getattr(commands, name)(**{field: field for field in fields.split()})
    assert list(command) == [*fields.split(), op]
