"""Cypher's type model, for type predicates, ``valueType()`` and property type constraints.

A :class:`TypeSpec` is always normalized: synonyms are resolved, a union has no member that another
one includes, and its members are ordered. Equivalent types are therefore equal, and ``str()`` gives
Neo4j's name for them.
"""

from collections.abc import Iterable
from dataclasses import dataclass, replace
from functools import cached_property
from types import NoneType
from typing import Any, Final, NamedTuple

from cluster_core.cypher.values import KINDS, Datum, Kind
from cluster_core.errors import TooLarge
from cluster_core.graph.model.vectors import COORDINATE_FORMATS, VectorValue, vector_type_name

__all__ = [
    "ANY",
    "NOTHING",
    "NULL",
    "PROPERTY_VALUE",
    "SIMPLE_NAMES",
    "TypeSpec",
    "list_of",
    "simple",
    "type_of",
    "union",
    "vector",
]

_PROPERTY_NAMES: Final = (
    *("BOOLEAN", "STRING", "UUID", "INTEGER", "FLOAT", "DATE", "LOCAL TIME", "ZONED TIME"),
    *("LOCAL DATETIME", "ZONED DATETIME", "DURATION", "POINT", "BYTES", "LINK"),
)
_ORDER: Final = (*_PROPERTY_NAMES, "NODE", "RELATIONSHIP", "VECTOR", "MAP", "LIST", "PATH", "ANY")
SIMPLE_NAMES: Final = frozenset(_ORDER) - {"VECTOR", "LIST", "ANY"}
_STANDARD_NAMES: Final = SIMPLE_NAMES - {"BYTES", "LINK", "UUID"}
"""The simple types of Cypher 5. With all lists, their union is ``ANY``."""
_ZONED: Final = {Kind.TIME: "ZONED TIME", Kind.DATETIME: "ZONED DATETIME"}
_NAME_OF: Final = {
    python_type: _ZONED.get(kind) or str(kind.name).replace("_", " ")
    for python_type, kind in KINDS.items()
    if python_type not in (NoneType, list, VectorValue)
}
_LIST_TYPES_MAX: Final = 200
"""List types in one union, including nested ones. Normalization compares all pairs."""


class VectorType(NamedTuple):
    """A set of vectors. None stands for any coordinate type, or any dimension."""

    coordinate_type: str | None = None
    dimension: int | None = None

    @classmethod
    def of(cls, value: VectorValue) -> VectorType:
        return cls(value.coordinate_type, value.dimension)

    @property
    def supertypes(self) -> set[VectorType]:
        """The types that include this one, itself among them."""
        return {
            self,
            VectorType(self.coordinate_type),
            VectorType(None, self.dimension),
            VectorType(),
        }

    @property
    def sort_key(self) -> tuple[bool, int, int]:
        rank = [None, *COORDINATE_FORMATS].index(self.coordinate_type)
        return self.dimension is not None, rank, self.dimension or 0


@dataclass(frozen=True)
class TypeSpec:
    """A set of values. Build one with :func:`simple`, :func:`list_of` and their like."""

    names: frozenset[str] = frozenset()
    """The members other than lists and vectors: some of :data:`SIMPLE_NAMES`, or only ``ANY``."""
    lists: tuple[TypeSpec, ...] = ()
    """The item type of each member that is a list."""
    nullable: bool = True
    vectors: frozenset[VectorType] = frozenset()

    def not_null(self) -> TypeSpec:
        return replace(self, nullable=False)

    @property
    def members(self) -> list[TypeSpec]:
        """The members of a union in order; for another type, itself. ``NULL`` has none."""
        found = [TypeSpec(frozenset((name,)), (), self.nullable) for name in self.names]
        found += [TypeSpec(frozenset(), (items,), self.nullable) for items in self.lists]
        found += [TypeSpec(nullable=self.nullable, vectors=frozenset((it,))) for it in self.vectors]
        return sorted(found, key=_member_key)

    def matches(self, value: Datum) -> bool:
        """``value IS :: self``"""
        if type(value) in self._python_types:
            return True
        if type(value) is VectorValue:
            return self._has_vectors(VectorType.of(value))
        return type(value) is list and any(items._matches_all(value) for items in self.lists)

    def _matches_all(self, values: list[Datum]) -> bool:
        others = set(map(type, values)) - self._python_types
        return not others or (others <= {list, VectorValue} and all(map(self.matches, values)))

    def _has_vectors(self, vectors: VectorType) -> bool:
        return not self.vectors.isdisjoint(vectors.supertypes)

    def includes(self, other: TypeSpec) -> bool:
        """Return True if every value of ``other`` has this type."""
        if other.nullable and not self.nullable:
            return False
        return "ANY" in self.names or (
            other.names <= self.names
            and all(map(self._has_vectors, other.vectors))
            and all(any(own.includes(items) for own in self.lists) for items in other.lists)
        )

    @cached_property
    def _python_types(self) -> frozenset[type]:
        """The classes whose instances all match."""
        is_any = "ANY" in self.names
        found = {each for each, name in _NAME_OF.items() if is_any or name in self.names}
        return frozenset((*found, *[list, VectorValue] * is_any, *[NoneType] * self.nullable))

    @cached_property
    def _list_count(self) -> int:
        return sum(1 + items._list_count for items in self.lists)

    @cached_property
    def _sort_key(self) -> tuple[Any, ...]:
        keys = list(map(_member_key, self.members))
        return "ANY" in self.names, len(keys), keys, self.nullable

    def __str__(self) -> str:
        return self._text

    @cached_property
    def _text(self) -> str:
        suffix = "" if self.nullable else " NOT NULL"
        names = map(_member_name, self.members)
        return " | ".join(it + suffix for it in names) or ("NULL" if self.nullable else "NOTHING")


def _member_name(member: TypeSpec) -> str:
    if member.vectors:
        return vector_type_name(*min(member.vectors))
    return f"LIST<{member.lists[0]}>" if member.lists else min(member.names)


def _member_key(member: TypeSpec) -> tuple[Any, ...]:
    if member.vectors:
        return _ORDER.index("VECTOR"), min(member.vectors).sort_key
    if member.lists:
        return _ORDER.index("LIST"), member.lists[0]._sort_key
    return (_ORDER.index(min(member.names)),)


NULL: Final = TypeSpec()
NOTHING: Final = NULL.not_null()
ANY: Final = TypeSpec(frozenset(("ANY",)))


def simple(name: str) -> TypeSpec:
    """Return the nullable type with one of the :data:`SIMPLE_NAMES`."""
    assert name in SIMPLE_NAMES
    return TypeSpec(frozenset((name,)))


def list_of(items: TypeSpec) -> TypeSpec:
    return TypeSpec(lists=(items,))


def vector(coordinate_type: str | None = None, dimension: int | None = None) -> TypeSpec:
    return TypeSpec(vectors=frozenset((VectorType(coordinate_type, dimension),)))


def union(types: Iterable[TypeSpec]) -> TypeSpec:
    """Return the normalized union, which is nullable if any of ``types`` is. Raises TooLarge."""
    distinct = set(types)
    names = frozenset(name for it in distinct for name in it.names)
    lists = {items for it in distinct for items in it.lists}
    nullable = any(it.nullable for it in distinct)
    if "ANY" in names or (names >= _STANDARD_NAMES and ANY in lists):
        return replace(ANY, nullable=nullable)
    if sum(1 + items._list_count for items in lists) > _LIST_TYPES_MAX:
        message = f"a type may contain at most {_LIST_TYPES_MAX} different list types"
        raise TooLarge(message, limit=_LIST_TYPES_MAX)
    widest = [it for it in lists if not any(by is not it and by.includes(it) for by in lists)]
    vectors = {member for it in distinct for member in it.vectors}
    widest_vectors = frozenset(it for it in vectors if len(it.supertypes & vectors) == 1)
    widest.sort(key=lambda it: it._sort_key)
    return TypeSpec(names, tuple(widest), nullable, widest_vectors)


_STORED: Final = [*map(simple, _PROPERTY_NAMES), union(map(simple, ("INTEGER", "FLOAT")))]
PROPERTY_VALUE: Final = union([*_STORED, vector(), *(list_of(item.not_null()) for item in _STORED)])
_TYPE_OF: Final = {each: simple(name).not_null() for each, name in _NAME_OF.items()} | {
    NoneType: NULL
}


def type_of(value: Datum) -> TypeSpec:
    """Return the most precise type of ``value``."""
    if type(value) is VectorValue:
        return vector(*VectorType.of(value)).not_null()
    if type(value) is not list:
        return _TYPE_OF[type(value)]
    classes = set(map(type, value))
    types = {_TYPE_OF[each] for each in classes & _TYPE_OF.keys()}
    if not classes <= _TYPE_OF.keys():
        types.update(type_of(item) for item in value if type(item) not in _TYPE_OF)
    return TypeSpec(lists=(types.pop() if len(types) == 1 else union(types),), nullable=False)
