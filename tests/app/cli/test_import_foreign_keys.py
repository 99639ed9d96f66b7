"""Tests of imports with foreign keys, against a real server."""

import pytest

from tests.app.cli.import_sessions import FILES, write

pytestmark = [pytest.mark.process, pytest.mark.slow]


STAFF = "id:ID(Staff),boss,land\n1,,NA\n2,1.0,DE\n3,NULL,\n4,4,NA\n"
TABLES = (
    "--nodes Staff=staff.csv --nodes Land=lands.csv --map boss=:IGNORE "
    "--foreign-key 'Staff.boss<-[MANAGES]-Staff' --foreign-key 'staff.csv:land-[:IN]->Land'"
)


@pytest.mark.parametrize("mode", ["", "--bulk", "--update --node-key Staff=id --node-key Land=id"])
def test_foreign_keys_become_edges(new, mode):
    write(staff=STAFF, lands="id:ID\nNA\nDE\n")
    for _ in range(2):
        assert new.load(f"{mode} {TABLES}") == 0
        assert new.edges() == [
            ("1", "IN", "NA"),
            ("1", "MANAGES", "2"),
            ("2", "IN", "DE"),
            ("4", "IN", "NA"),
            ("4", "MANAGES", "4"),
        ]
    assert new.rows("MATCH (n:Staff) RETURN count(n.boss), count(n.land)") == [(0, 3)]


def test_a_failed_row_gives_its_foreign_key_to_no_other_node(s):
    write(staff="id:ID(Staff),boss,land\n1,,DE\n1,,NA\n2,7,\n", lands="id:ID\nNA\nDE\n")
    assert (s.load(TABLES), s.edges()) == (3, [("1", "IN", "DE")])
    assert "staff.csv line 3: no IN edge, because the row's node failed" in s.said
    assert "staff.csv line 4: no node has the ID '7' in the ID space Staff" in s.said


def test_a_dry_run_shows_foreign_keys(s):
    write(staff=STAFF, lands="id:ID\nNA\nDE\n")
    assert (s.load(f"--dry-run {TABLES}"), s.counts()) == (0, (0, 0))
    assert "2 rows of edges (MANAGES) line 3: (1)-[:MANAGES]->(2)" in s.said


def test_a_primary_key_may_be_a_foreign_key(s):
    write(cards="id:ID(Card)\n2\n")
    options = "--nodes Person=people.csv --nodes Card=cards.csv --foreign-key Card.id-[OF]->Person"
    assert s.load(options) == 0
    assert s.rows("MATCH (c:Card)-[:OF]->(p) RETURN c.id, p.name") == [("2", "Ben")]


@pytest.mark.parametrize(
    ("pattern", "said"),
    [
        ("Person.name", "expected a pattern"),
        ("Person.name<-[T]->Person", "expected a pattern"),
        ("People.name-[T]->Person", "not LABEL.COLUMN or FILE:COLUMN"),
        ("Person.nmae-[T]->Person", "no column 'nmae'"),
        ("Person.name-[T]->Persn", "ID space Persn"),
    ],
)
def test_a_wrong_foreign_key_is_refused(s, pattern, said):
    assert (s.load(f"{FILES} --foreign-key '{pattern}'"), s.counts()) == (2, (0, 0))
    assert said in s.said
