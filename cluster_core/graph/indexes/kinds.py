"""The kinds of indexes and constraints, in one table.

The parser, the options and the ``SHOW`` commands read a kind's row. A search kind also has a
structure, which ``search/kinds.py`` imports on first use.

The names are those of Cypher. A stored definition has them too, except that it records a uniqueness
constraint as a range index with ``unique`` properties.
"""

from typing import Final, NamedTuple

__all__ = ["KINDS", "IndexKind", "kind_named"]


class IndexKind(NamedTuple):
    """The traits of one kind of index or constraint."""

    noun: str
    """Its name in an error message."""
    providers: tuple[str, ...] = ()
    """Neo4j's index providers, if it has an index. The first is the default."""
    is_composite: bool = False
    """It may have several properties."""
    is_search: bool = False
    """Each server derives its content, so it has a ``SearchSchema`` and no entries."""
    is_multi_label: bool = False
    """It may be declared ``FOR (n:A|B)``."""
    has_each: bool = False
    """Its properties are declared as ``ON EACH [n.a, n.b]``."""
    has_filters: bool = False
    """It may be declared ``WITH [n.b, n.c]``. These follow its own property in the definition."""
    is_unique: bool = False
    """Each combination of values has at most one owner (``unique.py``)."""
    has_rule: bool = False
    """Each record is checked on its own (``constraints.py``)."""
    constraint_type: str = ""
    """The type in ``SHOW CONSTRAINTS``, without ``NODE_`` or ``RELATIONSHIP_``."""
    requirement: str = ""
    """The text after ``REQUIRE … IS``, as a template with ``entity`` and ``type``."""

    @property
    def is_constraint(self) -> bool:
        return self.is_unique or self.has_rule


KINDS: Final = {
    "range": IndexKind("a range index", ("range-1.0",), is_composite=True),
    "text": IndexKind("a text index", ("text-2.0", "text-1.0")),
    "point": IndexKind("a point index", ("point-1.0",)),
    "lookup": IndexKind("a lookup index", ("token-lookup-1.0",)),
    "vector": IndexKind(
        "a vector index",
        ("vector-2.0", "vector-1.0"),
        is_search=True,
        is_multi_label=True,
        has_filters=True,
    ),
    "fulltext": IndexKind(
        "a full-text index",
        ("fulltext-1.0",),
        is_composite=True,
        is_search=True,
        is_multi_label=True,
        has_each=True,
    ),
    "unique": IndexKind(
        "a uniqueness constraint",
        ("range-1.0",),
        is_composite=True,
        is_unique=True,
        constraint_type="UNIQUENESS",
        requirement="UNIQUE",
    ),
    "key": IndexKind(
        "a key constraint",
        ("range-1.0",),
        is_composite=True,
        is_unique=True,
        has_rule=True,
        constraint_type="KEY",
        requirement="{entity} KEY",
    ),
    "exists": IndexKind(
        "an existence constraint",
        has_rule=True,
        constraint_type="PROPERTY_EXISTENCE",
        requirement="NOT NULL",
    ),
    "type": IndexKind(
        "a type constraint",
        has_rule=True,
        constraint_type="PROPERTY_TYPE",
        requirement=":: {type}",
    ),
}

_UNKNOWN: Final = IndexKind("an index")


def kind_named(name: str) -> IndexKind:
    """Return a kind's row. A backup or a primary may name an unknown one: an ordinary index."""
    return KINDS.get(name, _UNKNOWN)
