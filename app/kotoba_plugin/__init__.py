"""The API of plugins: Cypher functions and procedures in the files of ``--plugins-dir``.

The decorators only mark a function, so a unit test can call it like any other. Its annotations,
defaults and docstring give its signature in Cypher.
"""

from collections.abc import Callable, ItemsView, KeysView, Mapping, ValuesView
from dataclasses import dataclass, field
from typing import Any, Protocol, overload

from kotoba_client import Link, Point, Temporal, Uuid, Vector

__all__ = [
    "Link",
    "Node",
    "Path",
    "Point",
    "Relationship",
    "Temporal",
    "Transaction",
    "Uuid",
    "Vector",
    "function",
    "procedure",
]


class _Element:
    """Gives access to the properties, as in Neo4j's driver.

    It has no length and is not iterable, or libraries would take a node for a collection.
    """

    __slots__ = ()
    __iter__ = None  # Python would otherwise iterate with element[0], element[1], ...
    properties: Mapping[str, Any]

    def __getitem__(self, key: str) -> Any:
        return self.properties[key]

    def __contains__(self, key: object) -> bool:
        return key in self.properties

    def get(self, key: str, default: Any = None) -> Any:
        return self.properties.get(key, default)

    def keys(self) -> KeysView[str]:
        return self.properties.keys()

    def values(self) -> ValuesView[Any]:
        return self.properties.values()

    def items(self) -> ItemsView[str, Any]:
        return self.properties.items()


@dataclass(frozen=True, slots=True)
class Node(_Element):
    """A read-only copy of a node. Copies with the same ``element_id`` are equal."""

    element_id: str
    labels: tuple[str, ...] = field(compare=False)
    properties: Mapping[str, Any] = field(compare=False)


@dataclass(frozen=True, slots=True)
class Relationship(_Element):
    """A read-only copy of a relationship. Copies with the same ``element_id`` are equal."""

    element_id: str
    type: str = field(compare=False)
    source: Node = field(compare=False)
    target: Node = field(compare=False)
    properties: Mapping[str, Any] = field(compare=False)


@dataclass(frozen=True, slots=True)
class Path:
    """A path. Relationship *i* joins nodes *i* and *i* + 1, in either direction."""

    nodes: tuple[Node, ...]
    relationships: tuple[Relationship, ...]


class Transaction(Protocol):
    """The first argument of a procedure: the caller's transaction, with the caller's privileges."""

    def run(
        self, statement: str, parameters: Mapping[str, Any] | None = None, **named: Any
    ) -> list[dict[str, Any]]:
        """Run a statement, and return its rows. Its failure fails the call, even if caught."""
        ...


@overload
def function[Body: Callable[..., object]](
    body: Body, /, *, deterministic: bool = False
) -> Body: ...
@overload
def function[Body: Callable[..., object]](
    *, deterministic: bool = False
) -> Callable[[Body], Body]: ...
def function[Body: Callable[..., object]](
    body: Body | None = None, /, *, deterministic: bool = False
) -> Body | Callable[[Body], Body]:
    """Declare a Cypher function, which computes a value from its arguments.

    If it is ``deterministic``, consecutive calls with the same arguments share one result.
    """

    def declare(declared: Body) -> Body:
        vars(declared).update(_kotoba_mode="function", _kotoba_deterministic=deterministic)
        return declared

    return declare if body is None else declare(body)


@overload
def procedure[Body: Callable[..., object]](body: Body, /, *, writes: bool = False) -> Body: ...
@overload
def procedure[Body: Callable[..., object]](*, writes: bool = False) -> Callable[[Body], Body]: ...
def procedure[Body: Callable[..., object]](
    body: Body | None = None, /, *, writes: bool = False
) -> Body | Callable[[Body], Body]:
    """Declare a procedure, which takes a :class:`Transaction` and yields named tuples, if any."""

    def declare(declared: Body) -> Body:
        vars(declared)["_kotoba_mode"] = "write" if writes else "read"
        return declared

    return declare if body is None else declare(body)
