"""The differences from the previous release that this one intends, and its changelog announces.

An entry without its name in the changelog's current section fails, so each release begins with an
empty list.
"""

import re
from collections.abc import Iterable
from typing import Final, NamedTuple

from tests.documents import ROOT
from tests.oracle.cases import Case

__all__ = ["BREAKS", "Break", "break_of", "subjects_of", "unannounced"]


class Break(NamedTuple):
    subject: str
    """A statement's whole text, the topic of generated ones, or a probe of ``operations.py``."""
    name: str
    """What the changelog's current section has in backticks."""


BREAKS: Final[tuple[Break, ...]] = (
    Break("RETURN toInteger('-9223372036854775809.0')", "toInteger"),
    Break("RETURN toInteger('٩٢٢٣٣٧٢٠٣٦٨٥٤٧٧٥٨٠٨')", "toInteger"),
    Break("SHOW FUNCTIONS", "SHOW FUNCTIONS"),
    Break("SHOW PROCEDURES", "SHOW PROCEDURES"),
    Break("import cp1252.csv", "--encoding"),
    Break("ALTER DBMS SET COMPATIBILITY LEVEL '0.5'", "ALTER DBMS SET COMPATIBILITY LEVEL"),
    Break("CREATE (n {list: [0.5, 0]}) WITH n, n.list AS list DELETE n RETURN list", "float-lists"),
    Break("a large result in JSON", "POST /v1/cypher"),
    Break("import numbers.csv", "--no-infer-types"),
    Break("import versions.csv --infer-types", "--infer-types"),
    *(
        Break(f"dtype of {column}", "to_pandas()")
        for column in (
            *("dates", "integers among floats", "one offset", "several offsets"),
            "long durations",
        )
    ),
)


def subjects_of(case: Case) -> tuple[str, ...]:
    return case.topic, *(statement.text for statement in case.statements)


def break_of(subjects: Iterable[str]) -> Break | None:
    return next(
        (entry for subject in subjects for entry in BREAKS if entry.subject == subject), None
    )


def unannounced(changelog: str | None = None) -> list[Break]:
    """Return the entries whose name the first section of the changelog lacks."""
    changelog = changelog or (ROOT / "CHANGELOG.md").read_text()
    section = re.split(r"(?m)^## ", changelog)[1]
    return [entry for entry in BREAKS if f"`{entry.name}`" not in section]
