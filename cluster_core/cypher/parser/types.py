"""Parser of types, as in ``x IS :: LIST<INTEGER NOT NULL> | STRING``."""

from collections.abc import Container
from typing import Final

from cluster_core.cypher.errors import syntax_error
from cluster_core.cypher.parser.token_stream import TokenStream
from cluster_core.cypher.semantics import type_specs
from cluster_core.cypher.semantics.type_specs import TypeSpec, list_of, simple, union, vector
from cluster_core.graph.model.vectors import COORDINATE_FORMATS, DIMENSION_MAX

__all__ = ["coordinate_type", "type_spec"]

_SYNONYMS: Final = {
    "BOOLEAN": ("BOOL",),
    "STRING": ("VARCHAR",),
    "INTEGER": ("INT", "SIGNED INTEGER"),
    "LOCAL TIME": ("TIME WITHOUT TIME ZONE", "TIME WITHOUT TIMEZONE"),
    "ZONED TIME": ("TIME WITH TIME ZONE", "TIME WITH TIMEZONE"),
    "LOCAL DATETIME": ("TIMESTAMP WITHOUT TIME ZONE", "TIMESTAMP WITHOUT TIMEZONE"),
    "ZONED DATETIME": ("TIMESTAMP WITH TIME ZONE", "TIMESTAMP WITH TIMEZONE"),
    "NODE": ("ANY NODE", "VERTEX", "ANY VERTEX"),
    "RELATIONSHIP": ("ANY RELATIONSHIP", "EDGE", "ANY EDGE"),
    "MAP": ("ANY MAP",),
}
_BY_PHRASE: Final = {
    **{it: simple(name) for name in type_specs.SIMPLE_NAMES for it in _SYNONYMS.get(name, ())},
    **{name: simple(name) for name in type_specs.SIMPLE_NAMES},
    **dict.fromkeys(("PROPERTY VALUE", "ANY PROPERTY VALUE"), type_specs.PROPERTY_VALUE),
    **dict.fromkeys(("ANY", "ANY VALUE"), type_specs.ANY),
    "NOTHING": type_specs.NOTHING,
    "NULL": type_specs.NULL,
}
_BY_KEYS: Final = {tuple(phrase.split()): spec for phrase, spec in _BY_PHRASE.items()}
_WORDS_MAX: Final = max(map(len, _BY_KEYS))
_LISTS: Final = ("LIST", "ARRAY")
_FIRST_WORDS: Final = frozenset((*_LISTS, "VECTOR", *(keys[0] for keys in _BY_KEYS)))
_CYPHER_25_TYPES: Final = ("UUID", "VECTOR")
"""After the ``|`` of a comprehension, Cypher 5 reads these as variables."""
_TYPE_NESTING: Final = 2
_COORDINATE_TYPES: Final = {
    **{name: name for name in COORDINATE_FORMATS},
    **{name.replace("INTEGER", "INT"): name for name in COORDINATE_FORMATS},
    **dict.fromkeys(("INTEGER", "INT"), "INTEGER64"),
    "FLOAT": "FLOAT64",
}


def type_spec(parser: TokenStream, bars: Container[int] = ()) -> TypeSpec:
    """Parse a type. ``bars`` has the positions of the ``|`` tokens that may end a comprehension's
    condition instead of continuing a union."""
    start = parser.token.start
    members = [_member(parser)]
    while _continues_union(parser, bars):
        parser.take()
        members.append(_member(parser))
    if len({it.nullable for it in members if it.members}) > 1:
        message = "the types of a union must either all be nullable, or all be NOT NULL"
        raise syntax_error("UnexpectedSyntax", message, start)
    return union(members)


def _continues_union(parser: TokenStream, bars: Container[int]) -> bool:
    """In ``[x IN l WHERE x IS :: INTEGER | date]``, only ``DATE`` in upper case is a type."""
    if parser.key != "|":
        return False
    word, following = parser.tokens[parser.position + 1 : parser.position + 3]
    is_call = following.key == "(" and not _has_dimension(parser, parser.position + 1)
    if word.key not in _FIRST_WORDS or is_call or following.key == ".":
        return False
    is_variable = word.key in _CYPHER_25_TYPES and word.text in parser.variables
    return parser.position not in bars or (word.text == word.key != "NULL" and not is_variable)


def _has_dimension(parser: TokenStream, position: int) -> bool:
    """Tell the type ``VECTOR(3…`` from a call, whose first argument is never a number."""
    return parser.keys[position] == "VECTOR" and parser.tokens[position + 2].text.isdecimal()


def _member(parser: TokenStream) -> TypeSpec:
    depth = parser.depth
    if parser.accept("ANY", "<") or parser.accept("ANY", "VALUE", "<"):
        found = _enclosed(parser)
        if len(found.members) > 1 and (parser.key == "!" or parser.sees("NOT", "NULL")):
            raise parser.refusal("a union cannot be NOT NULL: add NOT NULL to each of its types")
    elif parser.key in _LISTS:
        parser.take()
        parser.expect("<")
        found = list_of(_enclosed(parser))
    elif parser.accept("VECTOR"):
        found = _vector(parser)
    else:
        found = _named(parser)
    found = _with_nullability(parser, found)
    while parser.key in _LISTS:
        parser.take()
        parser.descend(_TYPE_NESTING)
        found = _with_nullability(parser, list_of(found))
    parser.depth = depth
    return found


def _enclosed(parser: TokenStream) -> TypeSpec:
    parser.descend(_TYPE_NESTING)
    found = type_spec(parser)
    parser.expect(">")
    return found


def _vector(parser: TokenStream) -> TypeSpec:
    """Parse ``<type>``, ``(dimension)``, both, neither, or ``(dimension, type)``."""
    coordinates = dimension = None
    if parser.accept("<"):
        coordinates = coordinate_type(parser)
        parser.expect(">")
    if parser.accept("("):
        digits = parser.token.text
        if not (digits.isdecimal() and len(digits) < 10 and 0 < int(digits) <= DIMENSION_MAX):
            raise parser.unexpected(f"a dimension from 1 to {DIMENSION_MAX}")
        dimension = int(parser.take().text)
        if coordinates is None and parser.accept(","):
            coordinates = coordinate_type(parser)
        parser.expect(")")
    return vector(coordinates, dimension)


def coordinate_type(parser: TokenStream) -> str:
    """Parse the coordinate type of a vector. A coordinate is never null, whether stated or not."""
    if parser.accept("SIGNED", "INTEGER"):
        found = "INTEGER64"
    elif parser.key in _COORDINATE_TYPES:
        found = _COORDINATE_TYPES[parser.take().key]
    else:
        raise parser.unexpected(f"a coordinate type: {', '.join(COORDINATE_FORMATS)}")
    _accept_not_null(parser)
    return found


def _named(parser: TokenStream) -> TypeSpec:
    for count in range(_WORDS_MAX, 0, -1):
        keys = tuple(parser.keys[parser.position : parser.position + count])
        if keys in _BY_KEYS:
            parser.expect(*keys)
            return _BY_KEYS[keys]
    raise parser.unexpected("a type, such as INTEGER, ZONED DATETIME or LIST<STRING>")


def _with_nullability(parser: TokenStream, spec: TypeSpec) -> TypeSpec:
    return spec.not_null() if _accept_not_null(parser) else spec


def _accept_not_null(parser: TokenStream) -> bool:
    return parser.accept("!") or parser.accept("NOT", "NULL")
