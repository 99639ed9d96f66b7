"""Compares every ``SHOW`` listing of Neo4j Community with that of a real Neo4j."""

import re
from collections import defaultdict

import pytest

pytestmark = [pytest.mark.slow, pytest.mark.full, pytest.mark.process, pytest.mark.timeout(900)]

SUBJECTS = (
    *("FUNCTIONS", "PROCEDURES", "SETTINGS", "INDEXES", "CONSTRAINTS", "TRANSACTIONS"),
    *("DATABASES", "DEFAULT DATABASE", "HOME DATABASE"),
    *("USERS", "USERS WITH AUTH", "CURRENT USER"),
)
FURTHER_COLUMNS = {
    "SHOW TRANSACTIONS YIELD *": ["server", "progress", "isolation", "authenticatedUser"],
}
"""Kotoba's own, which follow those of Neo4j."""
ONLY_IN_NEO4J = {"graph.byelementid", "graph.byname"}
"""The functions of composite databases."""
FURTHER_ARGUMENTS = {
    "replace": "limit",
    **dict.fromkeys(("date", "time", "localtime", "datetime", "localdatetime"), "pattern"),
    "duration": "pattern",
}
"""Newer releases of Neo4j have them too."""
OTHER_TYPES = {"avg", "datetime.fromepoch", "datetime.fromepochmillis"}
"""Neo4j declares an integer mean, and times since the epoch as floats."""


@pytest.mark.parametrize("subject", SUBJECTS)
@pytest.mark.parametrize("ending", ["", " YIELD *", " YIELD * RETURN *"])
def test_a_listing_has_the_same_columns(both, subject, ending):
    theirs, ours = both(statement := f"SHOW {subject}{ending}")
    assert ours.keys == theirs.keys + FURTHER_COLUMNS.get(statement.removesuffix(" RETURN *"), [])


@pytest.mark.parametrize(
    "statement",
    [
        "SHOW CONSTRAINTS YIELD name, labelsOrTypes, properties RETURN *",
        "SHOW INDEXES YIELD type AS z, name ORDER BY name RETURN DISTINCT *, 1 AS a",
        "SHOW DATABASES YIELD name, address RETURN *",
        "SHOW TRANSACTIONS YIELD username, transactionId AS id "
        "TERMINATE TRANSACTIONS 'neo4j-transaction-999999' YIELD transactionId, message RETURN *",
    ],
)
def test_return_star_has_the_same_order(both, statement):
    theirs, ours = both(statement)
    assert ours.keys == theirs.keys


def by_name(result):
    rows = defaultdict(list)
    for row in result.records:
        rows[row["name"].lower()].append(row)
    return rows


def default_of(argument):
    """Neo4j wraps the value in the name of a class, and does not quote a string."""
    if (text := argument.get("default")) is None:
        return None
    wrapped = re.fullmatch(r"DefaultParameterValue\{value=(.*), type=.*\}", text)
    return wrapped[1] if wrapped else text.strip('"')


def overloads(rows, without=None):
    """Return the name and the default of each argument, for each row."""
    return {
        tuple((it["name"], default_of(it)) for it in arguments if it["name"] != without)
        for arguments in (row["argumentDescription"] for row in rows)
    }


def types_in(text):
    """Kotoba does not declare the type of a list's items."""
    return set(re.sub(r"<.*?>", "", text).split(" | "))


def covers(ours, theirs):
    """Test that a type of ours includes Neo4j's. Where Neo4j says ``ANY``, ours may be exact."""
    return "ANY" in (ours, theirs) or types_in(theirs) <= types_in(ours)


def test_functions_have_the_same_arguments_and_defaults(both):
    theirs, ours = map(by_name, both("SHOW FUNCTIONS YIELD *"))
    assert theirs.keys() - ours.keys() == ONLY_IN_NEO4J
    for name in theirs.keys() - ONLY_IN_NEO4J - {"trim"}:
        assert overloads(ours[name], FURTHER_ARGUMENTS.get(name)) == overloads(theirs[name]), name
    # Neo4j describes arguments of trim() that are not in its signatures.
    assert [it["signature"] for it in ours["trim"]] == [it["signature"] for it in theirs["trim"]]


def test_functions_have_the_same_categories_and_cover_the_same_types(both):
    theirs, ours = map(by_name, both("SHOW FUNCTIONS YIELD *"))
    differences = set()
    for name in theirs.keys() - ONLY_IN_NEO4J:
        their, our = theirs[name][-1], ours[name][-1]
        assert (our["category"], our["aggregating"]) == (their["category"], their["aggregating"])
        pairs = zip(our["argumentDescription"], their["argumentDescription"], strict=False)
        types = [(one["type"], other["type"]) for one, other in pairs]
        types.append((our["returnDescription"], their["returnDescription"]))
        differences |= {name for pair in types if not covers(*pair)}
    assert differences == OTHER_TYPES


def test_procedures_have_the_same_arguments_defaults_and_outputs(both):
    theirs, ours = map(by_name, both("SHOW PROCEDURES YIELD *"))
    common = theirs.keys() & ours.keys()
    assert len(common) >= 26
    for name in common:
        (their,), (our,) = theirs[name], ours[name]
        assert overloads([our]) == overloads([their]), name
        assert (our["mode"], our["admin"]) == (their["mode"], their["admin"]), name
        assert (") :: (" in our["signature"]) == (") :: (" in their["signature"]), name
        for column in ("argumentDescription", "returnDescription"):
            for one, other in zip(our[column], their[column], strict=True):
                assert one["name"] == other["name"], name
                assert covers(one["type"], other["type"]), name
