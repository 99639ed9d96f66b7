"""Tests the commands in docs/operate/aliases.md, and that ``--database`` takes an alias."""

import pytest

from tests.documents import ROOT, Shell
from tests.sessions import play, ports_for, session_of

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.full]


def test_every_command_gives_the_documented_output(tmp_path):
    (tmp_path / "people.csv").write_text("id,name\n1,Ada\n2,Bob\n")
    with Shell(tmp_path, ports_for(8080), partition_count=4) as shell:
        play(session_of(ROOT / "docs/operate/aliases.md"), shell)
        shell.do("export KOTOBA_DATABASE=shop")
        shell.do("kotoba import --nodes Person=people.csv")
        shell.do("kotoba export --nodes nodes.ndjson")
        assert len((tmp_path / "nodes.ndjson").read_text().splitlines()) == 3
        for command in ("status", "partitions", "transactions", "indexes", "statements", "backups"):
            shell.do(f"kotoba {command}")
        assert "3 nodes in green are to be deleted" in shell.do("kotoba delete --all")
        assert "has the alias `shop`" in shell.run("kotoba databases drop shop --yes")
