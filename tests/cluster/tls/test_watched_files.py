"""TLS files on a file system whose server hangs."""

import threading
from unittest.mock import Mock

from cluster.tls import watched_files
from tests.support.cluster import DEADLINE_SECONDS, eventually


def test_a_hanging_file_system_takes_one_thread_and_delays_only_the_reload(monkeypatch, caplog):
    monkeypatch.setattr(watched_files, "is_on_remote_file_system", lambda path: True)
    files, responds, reload = watched_files.WatchedFiles(["cert.pem"]), threading.Event(), Mock()
    monkeypatch.setattr(
        watched_files, "_signature", stat := Mock(side_effect=lambda _: responds.wait(DEADLINE_SECONDS))
    )
    for _ in range(3):
        files.if_changed(reload)
    assert not reload.called
    assert caplog.text.count("the loaded ones stay in use") == 1
    responds.set()
    eventually(lambda: reload.called, "reload")
    assert stat.call_count == 1
