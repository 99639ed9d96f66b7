"""Query filter expressions: ``(prop("age") >= 18) & (prop("name") != "Bob")``."""

from collections.abc import Iterable, Mapping
from typing import Any, TypeAlias

from kotoba_client.foreign_types import from_tuples
from kotoba_client.values import Scalar, Value

__all__ = ["Condition", "Where", "prop"]


class Condition:
    """A predicate on a node or edge. Combine conditions with ``&``, ``|`` and ``~``."""

    def __init__(self, json: Mapping[str, Any]) -> None:
        self.json = json

    def __and__(self, other: Condition) -> Condition:
        return Condition({"and": [self.json, other.json]})

    def __or__(self, other: Condition) -> Condition:
        return Condition({"or": [self.json, other.json]})

    def __invert__(self) -> Condition:
        return Condition({"not": self.json})

    def __bool__(self) -> bool:
        raise TypeError("combine conditions with & | ~ and parentheses, not with and, or, not")

    def __repr__(self) -> str:
        return f"Condition({self.json})"


Where: TypeAlias = Condition | Mapping[str, Any] | None
"""A condition, or its JSON form in the HTTP API."""


class prop:  # noqa: N801 - reads as a function
    """A property reference for use in comparisons. A missing property is treated as None."""

    __hash__ = None  # type: ignore[assignment]

    def __init__(self, name: str) -> None:
        self._name = name

    def _is(self, op: str, value: Value) -> Condition:
        return Condition({"property": self._name, "op": op, "value": from_tuples(value)})

    def __eq__(self, value: Value) -> Condition:  # type: ignore[override]
        return self._is("eq", value)

    def __ne__(self, value: Value) -> Condition:  # type: ignore[override]
        """Match if the property exists and differs from ``value``."""
        return self._is("ne", value)

    def __lt__(self, value: Scalar) -> Condition:
        return self._is("lt", value)

    def __le__(self, value: Scalar) -> Condition:
        return self._is("le", value)

    def __gt__(self, value: Scalar) -> Condition:
        return self._is("gt", value)

    def __ge__(self, value: Scalar) -> Condition:
        return self._is("ge", value)

    def is_in(self, values: Iterable[Scalar]) -> Condition:
        return self._is("in", list(values))

    def starts_with(self, beginning: str | bytes) -> Condition:
        return self._is("starts_with", beginning)

    def contains(self, part: Scalar) -> Condition:
        """Match a substring of a string or bytes value, or an element of a list."""
        return self._is("contains", part)

    def exists(self) -> Condition:
        return self._is("exists", value=True)
