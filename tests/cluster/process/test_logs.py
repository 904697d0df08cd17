"""A line of `cluster` has its facts once, under the standard formatter and under the server's."""

import json
import logging
import pickle
from pathlib import Path

import cluster
from cluster.process.logs import get_logger
from etcdpy.server.process.logs import JsonFormatter, TextFormatter


def test_each_formatter_shows_the_fields_once(caplog):
    get_logger("cluster.any").warning("%s lost", "peer", extra={"fields": {"id": 2, "reason": "100%s\nforged"}})
    (record,) = caplog.records
    line = 'peer lost id=2 reason="100%s\\nforged"'
    assert logging.Formatter().format(record) == pickle.loads(pickle.dumps(record)).getMessage() == line
    assert TextFormatter().format(record).endswith(f"cluster.any  {line}")
    assert json.loads(JsonFormatter().format(record))["msg"] == "peer lost"


def test_no_module_has_a_logger_that_drops_the_fields():
    files = Path(cluster.__file__).parent.rglob("*.py")
    assert [file.name for file in files if "getLogger" in file.read_text()] == ["logs.py"], "use `get_logger`"
