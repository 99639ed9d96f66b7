"""Tests of the notifications to systemd. ``tests/test_production.py`` runs a whole server."""

import socket
from pathlib import Path

import pytest

from kotoba_server.daemon.systemd import tell_manager


@pytest.mark.parametrize("name", ["notify", "user@1000", "@"])
def test_notifications_are_sent_to_the_notify_socket(
    name: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    given = str(tmp_path / name) if name != "@" else f"@{tmp_path}"
    monkeypatch.setenv("NOTIFY_SOCKET", given)
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind("\0" + given[1:] if given.startswith("@") else given)
        manager.setblocking(False)
        tell_manager(state="READY", status="two\nlines")
        assert manager.recv(100) == b"READY=1\nSTATUS=two lines"


@pytest.mark.timeout(10)
def test_notifying_does_not_block_on_a_full_socket(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("NOTIFY_SOCKET", str(tmp_path / "notify"))
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(str(tmp_path / "notify"))
        for _ in range(2_000):
            tell_manager(status="waiting")
