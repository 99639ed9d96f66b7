"""Tests folders.md from its first line of Python to a cluster that loses its first server."""

import pytest

import kotobadb
from tests.documents import ROOT, Shell, blocks_of, programs_of, run_program, typed_in
from tests.sessions import connect_driver, play, ports_for, session_of
from tests.waiting import eventually

pytestmark = [pytest.mark.process, pytest.mark.slow]

PAGE = ROOT / "docs/use/folders.md"


def test_a_folder_grows_into_three_copies(tmp_path):
    for program, printed in programs_of(PAGE):
        assert run_program(program, tmp_path, {}) == printed
    (tmp_path / "cities.csv").write_text(*blocks_of(PAGE, "csv"))
    key = (tmp_path / "graph/admin-key").read_text().strip()
    with Shell(tmp_path, ports_for(8080, 8081, 8082)) as shell:
        load, query, export, hold = typed_in(PAGE)
        shell.do(load)
        shell.run(f"{hold} &")
        eventually(lambda: key in shell.background(), 120, "the password")
        assert "Kyoto" in shell.do(query)
        shell.do(export)
        assert "Charles" in (tmp_path / "nodes.csv").read_text()
        shell.do("kill %1 && wait %1")

        play(session_of(PAGE), shell)
        with pytest.raises(kotobadb.OpenFailed, match="a server is running"):
            kotobadb.open(tmp_path / "graph")
        shell.run("kill -9 %?node1")
        count = 'CREATE () WITH 1 AS one MATCH (n:Person|City) RETURN \\"n=\\" + count(n)'
        shell.do_until(f'kotoba --url 127.0.0.1:8081 cypher "{count}"', "n=5")
        connect_driver(shell, 7689, ("neo4j", key))
    with pytest.raises(kotobadb.OpenFailed, match=r"member of a cluster with node[23], node[23]"):
        kotobadb.open(tmp_path / "graph")
