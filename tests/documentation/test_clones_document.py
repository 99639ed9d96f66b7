"""Tests the recipes in docs/operate/clones.md."""

from pathlib import Path

import pytest

from tests.documents import ROOT, Shell
from tests.sessions import play, ports_for, session_of

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.full]


def test_the_recipes_migrate_only_the_clones(tmp_path: Path) -> None:
    with Shell(tmp_path, ports_for(8080), partition_count=2) as shell:
        play(session_of(ROOT / "docs/operate/clones.md"), shell)
        assert shell.do('kotoba -d shop cypher --format csv "$check" 2> /dev/null').split() == [
            "migrated",
            "0",
        ]


def test_the_graph_in_a_folder_is_cloned(tmp_path: Path) -> None:
    with Shell(tmp_path, {}) as shell:
        shell.do("kotoba --folder graph cypher 'CREATE (:Order)'")
        assert "opened with 1 node" in shell.do("kotoba --folder graph databases clone neo4j copy")
        assert "Order" in shell.do("kotoba --folder graph -d copy cypher 'MATCH (n) RETURN n'")
