"""The statements of ``statements.cypher``, and large patterns that are only planned."""

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Final, NamedTuple

__all__ = ["STATEMENTS", "Statement"]

_PATTERNS: Final = {
    "chain": [(n, n + 1) for n in range(20)],
    "star": [(0, n + 1) for n in range(20)],
    "cycle": [(n, (n + 1) % 20) for n in range(20)],
    "mesh": [(n, (n + step) % 10) for n in range(10) for step in (1, 3)],
}


class Statement(NamedTuple):
    name: str
    text: str
    """Each run replaces ``#`` with its number, so that no plan cache has such a text."""

    @property
    def writes(self) -> bool:
        return bool(re.search(r"\b(CREATE|MERGE|SET|DELETE)\b", self.text))

    @property
    def has_peer(self) -> bool:
        """This Neo4j has no APOC, and would spend much of the run planning the large patterns."""
        return not ("apoc." in self.text or self.text.startswith("EXPLAIN"))

    @property
    def is_search(self) -> bool:
        """Search indexes rank differently, so only the numbers of rows are comparable."""
        return "db.index." in self.text


def _statements() -> Iterator[Statement]:
    for block in Path(__file__).with_suffix(".cypher").read_text().split("\n\n"):
        yield Statement(*block.removeprefix("// ").split("\n", 1))
    for shape, ends in _PATTERNS.items():
        pattern = ", ".join(f"(n{a}_#:Item)-[:LINKS]->(n{b}_#:Item)" for a, b in ends)
        text = f"EXPLAIN MATCH {pattern} WHERE n5_#.key = $item RETURN n0_#.key"
        yield Statement(f"Planning: a {shape} of 20 relationships", text)


STATEMENTS: Final = sorted(_statements(), key=lambda statement: statement.writes)
