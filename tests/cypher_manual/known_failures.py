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
_SHADOWING: Final = "WITH 'Peter' as name"

KNOWN_FAILURES: Final = {
    "Ids": [("operators-detail", "WHERE id(", "integer ids exist only over Bolt")],
    "Indexes": [
        ("managing-constraints", "CREATE CONSTRAINT word_count", _ACCEPTED),
        ("managing-constraints", "SHOW CONSTRAINTS", "19 rows, not 18"),  # with word_count
        ("managing-indexes", "CREATE INDEX bookIsbnIndex", _ACCEPTED),
    ],
    "Leniency": [
        ("call-subquery", "WITH l WHERE", _ACCEPTED),
        ("collect", _SHADOWING, _ACCEPTED),
        ("count", _SHADOWING, _ACCEPTED),
        ("existential", _SHADOWING, _ACCEPTED),
        ("lists", "SET keanu.resume", _ACCEPTED),
    ],
    "Row order": [
        ("limit", "MATCH (n) LIMIT 2", "no row"),
        ("skip", "MATCH (n) SKIP 2", "no row"),
    ],
    "Search": [
        (page, "namesAndTeams", score)
        for page in ("full-text-indexes", "search")
        for score in (", 0.277258", ", 0.758848", ", 0.723090")
    ],
    "Settings": [("call", "dbms.checkConfigValue", "no such setting")],
    "Misprinted column": [
        ("basic", "m.title AS movies", "not ['type', 'movie']"),
        ("collect", "AS names", "not ['name']"),
        ("reference", "size(s)", "'size()'"),
        ("scalar", "a.likedColors", "a.liked_colors"),
        ("uuid", "SignificantBits(uuid)", "SignificantBits', '']"),
        ("vector", "vector_distance(", "not ['distance']"),
    ],
    "Misprinted row": [
        ("limit", "SET n.locked", "age:60"),
        ("merge", "MERGE (charlie {", '(:Person {"name":"Charlie Sheen"'),
        ("merge", "HAS_CHAUFFEUR", '(:Person {name:"John Brown"})'),
        ("remove", "REMOVE n[i]", "[Andy, [name]]"),
        ("spatial", "AS geo_3d", "{rid:4979"),
        ("vector-indexes", "SHOW VECTOR INDEXES YIELD *", "{indexConfig: {indexConfig:"),
    ],
    "Missing data": [("vector-indexes", "Godfather, The", "0 rows, not 5")],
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
