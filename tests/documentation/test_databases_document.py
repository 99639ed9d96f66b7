"""Tests the commands in docs/use/databases.md, and that each command follows ``--database``."""

import pytest

from tests.documents import ROOT, Shell
from tests.sessions import play, ports_for, session_of

pytestmark = [pytest.mark.process, pytest.mark.slow]

DOCUMENT = ROOT / "docs/use/databases.md"


def count_in(shell, database):
    statement = '"MATCH (n) RETURN count(n)" --format csv 2> /dev/null'
    return int(shell.do(f"kotoba -d {database} cypher {statement}").split()[-1])


def test_every_command_gives_the_documented_output(tmp_path):
    with Shell(tmp_path, ports_for(8080), partition_count=4) as shell:
        play(session_of(DOCUMENT), shell)
        assert (count_in(shell, "shop"), count_in(shell, "neo4j")) == (1, 0)
        shell.do("export KOTOBA_USER=ada KOTOBA_PASSWORD=battery-staple KOTOBA_DATABASE=shop")
        refusal = shell.run("kotoba -d neo4j cypher 'MATCH (n) RETURN n'")
        assert "forbidden" in refusal
        assert "kotoba --database shop" in refusal
        (tmp_path / "people.csv").write_text("id,name\n1,Ada\n2,Bob\n")
        shell.do("kotoba import --nodes Person=people.csv")
        shell.do("kotoba indexes add Person name")
        assert "Person" in shell.do("kotoba indexes")
        shell.do("kotoba export --nodes nodes.ndjson")
        assert len((tmp_path / "nodes.ndjson").read_text().splitlines()) == 3
        for command in ("status", "partitions", "transactions"):
            shell.do(f"kotoba {command}")
        assert "3 nodes in shop are to be deleted" in shell.do("kotoba delete --all")
        assert count_in(shell, "shop") == 0


def test_an_import_is_repeated_in_each_database_and_in_a_new_one_of_the_same_name(tmp_path):
    (tmp_path / "people.csv").write_text("id,name\n1,Ada\n2,Bob\n")
    load = "kotoba import --nodes Person=people.csv --database shop"
    with Shell(tmp_path, ports_for(8080), partition_count=4) as shell:
        play(session_of(DOCUMENT)[:1], shell)
        assert "not_found" in shell.run("kotoba -d shop import --nodes Person=people.csv")
        assert "not_found" in shell.run(load)
        assert count_in(shell, "neo4j") == 0
        shell.do(load.removesuffix(" --database shop"))
        for _ in range(2):
            shell.do("kotoba databases create shop")
            assert "another cluster or database" in shell.do(load)
            assert count_in(shell, "shop") == 2
            shell.do("kotoba databases drop shop")
        shell.do("kotoba databases create crm")
        assert "not_found" in shell.run(load)
        assert count_in(shell, "neo4j") == 2
