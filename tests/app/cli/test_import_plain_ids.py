"""Tests of imports whose plain ids repeat, against a real server."""

import pytest

from tests.app.cli.import_sessions import FILES, KNOWS, PEOPLE, write

pytestmark = [pytest.mark.process, pytest.mark.slow]

LOG = "--nodes Person:Log=log.csv"


@pytest.mark.parametrize("ids", ["12", "77", "11"])
@pytest.mark.parametrize(
    "commands",
    [
        [f"{LOG} {FILES}"],
        [f"{FILES} {LOG}"],
        [f"{FILES} --nodes Log=log.csv"],
        [LOG, FILES],
        ["--nodes Person=people.csv", f"{LOG} --edges KNOWS=knows.csv"],
        [f"{LOG} --nodes Person=people.csv", "--edges KNOWS=knows.csv"],
    ],
)
def test_a_plain_id_that_no_edge_needs_is_a_property(s, commands, ids):
    write(log=f"id,item\n{ids[0]},pen\n{ids[1]},ink\n")
    assert [s.load(f"{command} --state s") for command in commands] == [0] * len(commands)
    assert s.rows("MATCH (n:Log) RETURN n.item, toString(n.id)") == [
        ("ink", ids[1]),
        ("pen", ids[0]),
    ]
    assert s.rows("MATCH (a)-->(b) RETURN a.name, b.name") == [("Ada", "Ben"), ("Ben", "Cy")]


def test_a_bulk_load_keeps_an_unneeded_plain_id_as_a_property(new):
    write(log="id,item\n1,pen\n2,ink\n")
    assert (new.load(f"--bulk {LOG} {FILES}"), new.counts()) == (0, (5, 2))


def test_a_plain_id_that_an_edge_needs_must_be_unique(s):
    write(log="id,item\n7,pen\n7,ink\n", knows=KNOWS + "3,7,2022\n")
    assert (s.load(f"{FILES} {LOG}"), s.counts()) == (3, (4, 3))
    assert "already has the ID '7'" in s.said


@pytest.mark.parametrize(
    ("ids", "bought"), [("122", [("Cy", "pen")]), ("778", [])], ids=["shared", "dangling"]
)
def test_an_end_that_names_its_nodes_never_gets_others(s, ids, bought):
    rows = "".join(f"{key},{name}\n" for key, name in zip(ids, ("pen", "ink", "nib"), strict=True))
    write(items=f"id,name\n{rows}", sales="personId,itemId\n3,1\n")
    assert s.load("--nodes Person=people.csv --nodes Item=items.csv --edges BOUGHT=sales.csv") == 3
    assert s.rows("MATCH (a)-->(b) RETURN a.name, b.name") == bought


def test_a_plain_end_does_not_prefer_a_declared_id(s):
    write(items="id,name\n1,pen\n1,ink\n", sales="source,target\n3,1\n")
    assert s.load("--nodes Person=people.csv --nodes Item=items.csv --edges BOUGHT=sales.csv") == 2
    assert "could refer to" in s.said


def test_later_edges_are_warned_of_ids_that_were_used_again(s):
    write(people=PEOPLE.replace(":ID", ""), items="id,name\n1,pen\n")
    for options in ("--nodes Person=people.csv", "--nodes Item=items.csv"):
        assert s.load(f"{options} --state s") == 0
    assert s.load("--edges KNOWS=knows.csv --state s") == 0
    assert s.said.count("people.csv were used again") == 1


def test_plain_ids_that_edges_need_must_be_unique_across_files(s):
    write(people=PEOPLE.replace(":ID", ""), more="id,name\n2,Di\n")
    assert (s.load(f"{FILES} --nodes Person=more.csv"), s.counts()) == (3, (3, 2))
