"""Tests the sessions that start, kill and replace servers."""

from pathlib import Path

import pytest

from tests.documents import ROOT, Shell
from tests.sessions import connect_driver, play, ports_for, session_of

pytestmark = [pytest.mark.process, pytest.mark.slow]


def test_the_quickstart_survives_a_server_failure(tmp_path: Path) -> None:
    session = session_of(ROOT / "docs/start/quickstart.md", under="Survive a server failure")
    with Shell(tmp_path, ports_for(8080, 8081, 8082), partition_count=8) as shell:
        play(session[:-1], shell)
        connect_driver(shell)
        play(session[-1:], shell)
        assert shell.background().count("ready in ") == 4, shell.background()


def test_servers_are_added_removed_replaced_and_restarted(tmp_path: Path) -> None:
    with Shell(tmp_path, ports_for(8080, 8081, 8082, 8083), partition_count=16) as shell:
        play(session_of(ROOT / "docs/operate/cluster.md"), shell)
        for port in (7687, 7688, 7689):
            connect_driver(shell, port)
