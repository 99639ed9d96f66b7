"""The examples that are known to fail, each with the row of the documentation that says why.

An entry names the page, a part of the statement and a part of the failure, so it still applies when
lines move, and does not excuse another failure of the same example.
"""

import re
from typing import Final

from tests.documents import ROOT

__all__ = ["KNOWN_FAILURES", "documented_subjects", "subject_of"]

_TABLES: Final = {
    "docs/start/neo4j.md": "What differs from Neo4j",
    "docs/reference/neo4j-differences.md": "Behaviour",
    "docs/internals/testing.md": "Examples of Neo4j's manual",
}
_ACCEPTED: Final = "accepted, but must fail"
_WITH_GRAPH_TYPES: Final = (
    *("alter-element-types", "drop-graph-type-elements", "extend-graph-types"),
    *("list-graph-types", "set-graph-types", "operators-detail"),
)
_SHADOWING: Final = "WITH 'Peter' as name"

KNOWN_FAILURES: Final = {
    "Ids": [("operators-detail", "WHERE id(", "integer ids exist only over Bolt")],
    "Indexes": [
        ("create-constraints", "CREATE CONSTRAINT word_count", _ACCEPTED),
        ("create-indexes", "CREATE INDEX bookIsbnIndex", _ACCEPTED),
        ("full-text-indexes", "SHOW FULLTEXT INDEXES", "no row"),  # its usage counts
    ],
    "Leniency": [
        ("call-subquery", "WITH l WHERE", _ACCEPTED),
        ("collect", _SHADOWING, _ACCEPTED),
        ("count", _SHADOWING, _ACCEPTED),
        ("existential", _SHADOWING, _ACCEPTED),
        ("list-expressions", "[(cecil)-[:WORKS_FOR]->+", _ACCEPTED),
        ("lists", "SET keanu.resume", _ACCEPTED),
        ("lists", "SET n.listProperty", _ACCEPTED),
        ("match-modes-and-path-modes", "ACYCLIC (", _ACCEPTED),
        ("where", "KNOWS*1..4 WHERE", _ACCEPTED),
    ],
    "Row order": [
        ("acyclic-paths", "p LIMIT 1", "no row"),
        ("limit", "MATCH (n) LIMIT 2", "no row"),
        ("match", "ORDER BY movieCount DESC LIMIT 1", "no row"),
        ("repeatable-node-and-relationship-paths", "collect(p)[0]", "no row"),
        ("unique-relationship-paths", "collect(p)[0]", "no row"),
        ("skip", "MATCH (n) SKIP 2", "no row"),
    ],
    "Cypher 5": [
        ("create-constraints", "SHOW CONSTRAINTS", "NODE_PROPERTY_UNIQUENESS"),
        ("delete", "SHOW CONSTRAINTS", "IS NODE KEY"),
        ("list", "['A','B']]", "1955-11-05, null, null]"),
        ("list-constraints", "CONSTRAINTS", "'enforcedLabel'"),
        ("list-constraints", "createStatement", "IS KEY"),
        ("string", "toStringOrNull([1", "no row"),
        ("vector-indexes", "SHOW VECTOR INDEXES", "vector-2026.08"),
    ],
    "`CYPHER` options, `USING JOIN`": [("reference", "runtime=parallel CREATE", _ACCEPTED)],
    "Rounding": [("vector", "COSINE", "[[0.008539")],
    "Search": [
        (page, "namesAndTeams", score)
        for page in ("full-text-indexes", "search")
        for score in (", 0.277258", ", 0.758848", ", 0.723090")
    ],
    "Settings": [("call", "dbms.checkConfigValue", "no such setting")],
    "Misprinted column": [
        ("basic", "m.title AS movies", "not ['type', 'movie']"),
        ("collect", "AS names", "not ['name']"),
        ("count", "AS howManyPets", "'has Cat'"),
        ("let", "LET fullName", "not ['customer'"),
        ("list-operators", "AS listInNestedTest", "listInNestedList"),
        ("order-by", "o.total,", "not ['order', 'total'"),
        ("string-operators", "RETURN n.name", "not ['name']"),
        ("temporal", "AS temporalValueType", "columns ["),
        ("variable-length-paths", "size(s)", "'size()'"),
        ("where", "AS knowsSince", "not ['name'"),
        ("scalar", "a.likedColors", "a.liked_colors"),
        ("uuid", "SignificantBits(uuid)", "SignificantBits', '']"),
        ("vector", "vector_distance(", "not ['distance']"),
    ],
    "Misprinted row": [
        ("index", "localdatetime('Tuesday", "1986-11-18T00:00Z"),
        ("limit", "SET n.locked", "age:60"),
        ("list", "coll.min([true", "[[a]]"),
        ("match", "RETURN", "(:Person {"),
        ("merge", "MERGE (charlie {", '(:Person {"name":"Charlie Sheen"'),
        ("merge", "HAS_CHAUFFEUR", '(:Person {name:"John Brown"})'),
        ("remove", "REMOVE n[i]", "[Andy, [name]]"),
        ("spatial", "AS geo_3d", "{rid:4979"),
    ],
    "Missing data": [("vector-indexes", "Godfather, The", "0 rows, not 5")],
    "Graph types": [
        *((page, "GRAPH TYPE", "graph types are not supported") for page in _WITH_GRAPH_TYPES),
        ("drop-graph-type-elements", "DROP CONSTRAINT resident_address", "No such constraint"),
        ("list-graph-types", "SHOW CONSTRAINTS", "no column `enforcedLabel`"),
        ("set-graph-types", "CREATE (:Person:Resident", _ACCEPTED),
    ],
    "Debugger": [
        ("debugger", "debug", "debugger is not supported"),
        ("debugger", "dbms.setConfigValue", "no procedure"),
        ("debugger", "$minAge", "was not given"),
    ],
    "Attribute rules": [("security", "abac.", "are not supported")],
}
"""By the first cell of a row in one of the two tables: the page, statement and failure."""


def documented_subjects() -> set[str]:
    """Return the first cells of the tables that list the differences."""
    subjects: set[str] = set()
    for document, heading in _TABLES.items():
        text = (ROOT / document).read_text(encoding="utf-8")
        section = text.partition(f"# {heading}\n")[2].partition("\n#")[0]
        subjects.update(re.findall(r"^\| (.+?) \|", section, re.MULTILINE))
    return subjects


def subject_of(page: str, statement: str, failure: str) -> str | None:
    """Return the documented reason for a failure, or None if there is none."""
    name, statement = page.rpartition("/")[2], " ".join(statement.split())
    for subject, entries in KNOWN_FAILURES.items():
        for known_page, statement_part, failure_part in entries:
            if known_page == name and statement_part in statement and failure_part in failure:
                return subject if subject in documented_subjects() else None
    return None
