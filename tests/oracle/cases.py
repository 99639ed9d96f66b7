"""What the oracle sends. A case starts from its own graph, so cases are independent."""

import re
from collections.abc import Mapping
from typing import Any, Final, Literal, NamedTuple

__all__ = ["Case", "Graph", "Statement", "single"]

_WRITES: Final = re.compile(
    r"(?i)\b(CREATE|INSERT|MERGE|SET|REMOVE|DELETE|DROP)\b"
    r"|\bapoc\.(atomic|nodes\.link|refactor|schema\.assert|ttl)\b|\.createNodeIndex\b"
)
_SCHEMA: Final = re.compile(r"(?i)\b(INDEX|CONSTRAINT|schema\.assert)\b")


class Statement(NamedTuple):
    text: str
    parameters: Mapping[str, Any] | None = None
    ordered: bool = False
    """Whether the statement defines the order of all its rows."""

    @property
    def may_write(self) -> bool:
        return bool(_WRITES.search(self.text))

    @property
    def may_change_schema(self) -> bool:
        return self.may_write and bool(_SCHEMA.search(self.text))


class Graph(NamedTuple):
    """The statements that fill an empty database."""

    data: tuple[str, ...] = ()
    schema: tuple[str, ...] = ()


_EMPTY: Final = Graph()


class Case(NamedTuple):
    statements: tuple[Statement, ...]
    graph: Graph = _EMPTY
    ending: Literal["COMMIT", "ROLLBACK"] | None = None
    """The end of the explicit transaction. Without one, each statement commits by itself."""
    topic: str = ""
    """Divides the kinds of difference in the report: a function's name, for example."""


def single(text, parameters=None, *, graph=_EMPTY, ordered=False, topic="") -> Case:
    """Build the case of one auto-commit statement."""
    return Case((Statement(text, parameters, ordered),), graph, topic=topic)
