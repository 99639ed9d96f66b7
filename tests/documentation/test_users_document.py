"""Tests the commands in docs/operate/users.md and docs/operate/security.md."""

import pytest

from tests.documents import ROOT, Shell
from tests.sessions import connect_driver, play, ports_for, session_of

pytestmark = [pytest.mark.process, pytest.mark.slow]

DOCUMENT = ROOT / "docs/operate/users.md"


def test_every_command_gives_the_documented_output(tmp_path):
    with Shell(tmp_path, ports_for(8080), partition_count=4) as shell:
        play(session_of(DOCUMENT), shell)
        connect_driver(shell, auth=("ada", "tr0ub4dor"))
        count = 'cypher "MATCH (o:Order) RETURN count(o) AS n" --format csv 2> /dev/null'
        assert shell.do(f"KOTOBA_PASSWORD=tr0ub4dor kotoba -u ada {count}").split() == ["n", "1"]
        assert shell.do(f"kotoba --key-file orders.key {count}").split() == ["n", "1"]
        assert "forbidden" in shell.run("kotoba --key-file orders.key keys")
        for password in ("correct-horse", "battery-staple", "tr0ub4dor"):
            assert password not in shell.background()


def test_the_first_key_closes_a_cluster(tmp_path):
    with Shell(tmp_path, ports_for(8080), partition_count=4) as shell:
        play(session_of(ROOT / "docs/operate/security.md"), shell)
        assert "unauthorized" in shell.run("kotoba cypher 'RETURN 1'")
        assert "forbidden" in shell.run("kotoba --key-file shop.key keys")
