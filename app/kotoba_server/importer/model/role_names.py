"""The names that imply a role: of ids, labels, and the ends and types of edges, in every format.

Names are compared as words, without case and punctuation: ``fromId`` is ``from_id``. ``--map``
overrides them all.

If several names fit, a table takes the most specific, such as ``source_id`` before ``source``. A
graph file first takes the keys that its writers reserve, since any other key is a user's property.
"""

import re
from collections.abc import Collection, Iterable, Iterator, Mapping
from functools import lru_cache
from itertools import chain
from typing import Final

__all__ = [
    "END_NAMES",
    "END_PAIRS",
    "ID_WORDS",
    "LABEL_WORDS",
    "RARE_END_PAIRS",
    "RECORD_KINDS",
    "RESERVED_ENDS",
    "RESERVED_TYPES",
    "Pair",
    "end_pairs",
    "is_id_like",
    "is_period",
    "may_be_plain_id",
    "type_word",
    "word_of",
]

Pair = tuple[str, str]
"""The names of a start and an end."""

ID_WORDS: Final = ("id", "nodeid", "vertexid")
_ID_LIKE: Final = re.compile(
    r"(?i:(.*[\W_]|node|vertex|u{1,2})?(id|key)|name|index|node)|.*[a-z]I[dD]"
)
_ADJECTIVE: Final = re.compile(r"(?:(?<![a-z])(?:[Uu]n|[Pp]re|[Ii]n)?(?:paid|valid)|Paid|Valid)$")
"""A last word that ends in "id" by chance."""
LABEL_WORDS: Final = ("labels", "label", "nodetype", "entitytype", "type")

_ENDS: Final = (
    ("source", "target"),
    ("from", "to"),
    ("src", "dst"),
    ("src", "dest"),
    ("src", "tgt"),
    ("src", "trg"),
    ("source", "destination"),
    ("source", "dest"),
    ("origin", "destination"),
    ("start", "end"),
    ("node1", "node2"),
    ("subject", "object"),
    ("head", "tail"),
)


def _suffixed(pairs: Collection[Pair], *suffixes: str) -> tuple[Pair, ...]:
    return tuple((start + suffix, end + suffix) for suffix in suffixes for start, end in pairs)


END_NAMES: Final = frozenset(chain.from_iterable(_ENDS))
END_PAIRS: Final = _suffixed(_ENDS, "id", "nodeid", "node", "")
RARE_END_PAIRS: Final = (
    *_suffixed(_ENDS, "entityid", "entity", "key", "name"),
    *_suffixed([("entity1", "entity2")], "id", ""),
)
"""In a table, these yield to two columns that are named after node files."""
RESERVED_ENDS: Final = (
    *_ENDS[:2],
    *((start.title(), end.title()) for start, end in _ENDS[:2]),
    _ENDS[2],
)

_TYPES: Final = (
    "relationshiptype",
    "reltype",
    "edgetype",
    "relationship",
    "relation",
    "predicate",
    "type",
    "label",
    "relationtype",
)
RESERVED_TYPES: Final = ("label", "type")
_DIRECTIONS: Final = frozenset({"directed", "undirected", "mixed"})
"""The values of Gephi's ``Type`` column."""
RECORD_KINDS: Final = frozenset({"relation", "relationship", "edge"})
"""The values of a ``type`` that only tells edges from nodes."""
_YEAR_OR_TIME: Final = re.compile(
    r"(1[5-9]|20)\d\d(\.0)?$|\d{4}-\d\d|\d\d?[./]\d\d?[./]\d{4}|\d\d?:\d\d"
)


@lru_cache(maxsize=4_096)
def word_of(name: str) -> str:
    return re.sub(r"[\W_]", "", name.casefold())


def may_be_plain_id(name: str) -> bool:
    """Test whether a column such as ``id``, ``person_id`` or ``personid`` is some label's id."""
    return word_of(name).endswith("id") and _ADJECTIVE.search(name) is None


def is_id_like(name: str) -> bool:
    """Test whether a key may be the id, if the edges refer to its values."""
    return _ID_LIKE.fullmatch(name) is not None


def end_pairs[T](
    columns: Mapping[str, T], pairs: Iterable[Pair], start: T | None, end: T | None
) -> Iterator[tuple[T, T]]:
    """Yield the candidates for the ends, best first. ``start`` and ``end`` are declared ones."""
    for first, second in pairs:
        found_start = columns.get(first) if start is None else start
        found_end = columns.get(second) if end is None else end
        if found_start is not None and found_end is not None:
            yield found_start, found_end


def is_period(start: str, values: Collection[str]) -> bool:
    """Test whether a ``from`` or ``start`` holds only years, dates or times."""
    is_named = word_of(start) in ("from", "start")
    return is_named and bool(values) and all(map(_YEAR_OR_TIME.match, values))


def type_word(values: Mapping[str, Collection[str]], *, is_mixed: bool = False) -> str | None:
    """Choose the word of the column with the edges' type, given the values of each.

    ``is_mixed`` says that the edges are among nodes.
    """
    folded = {word: set(map(str.casefold, values[word])) for word in _TYPES if word in values}
    words = [word for word, own in folded.items() if not own or not own <= _DIRECTIONS]
    names_kind = "type" in words and folded["type"] <= RECORD_KINDS
    if names_kind and words[1:] and (is_mixed or "relationtype" in words):
        words.remove("type")
    return next(iter(words), None)
