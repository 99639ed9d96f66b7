"""Tests of the log lines about a full disk."""

from cluster_core.storage import reserve


def test_each_change_of_room_is_logged_once(tmp_path, monkeypatch, caplog):
    caplog.set_level("INFO", "kotoba.storage")
    file = reserve.ReserveFile(str(tmp_path), 1 << 20)
    for free in (1 << 30, 0, 0, 1 << 30, 1 << 30, 1 << 30):
        monkeypatch.setattr(reserve, "free_bytes", lambda _, free=free: free)
        file.look()
    assert [record.levelname for record in caplog.records] == ["WARNING", "INFO"]
