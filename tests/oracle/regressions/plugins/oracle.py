"""A procedure with ``apoc.cypher.doIt`` as its reference, and functions to compare releases by."""

from collections.abc import Iterator
from typing import Any, NamedTuple

from kotoba_plugin import Node, Relationship, Transaction, function, procedure


class Row(NamedTuple):
    value: dict


@procedure(writes=True)
def run(tx: Transaction, statement: str, parameters: dict) -> Iterator[Row]:
    """Runs a statement, whose parameters are also variables."""
    variables = ", ".join(f"$`{name}` AS `{name}`" for name in parameters)
    prefix = f"WITH {variables} " if parameters else ""
    yield from map(Row, tx.run(prefix + statement, parameters))


@function
def echo(value: Any) -> Any:
    return value


@function
def describe(value: Any) -> str:
    """Shows a value as Python gets it."""
    shown = value.properties if isinstance(value, Node | Relationship) else value
    return f"{type(value).__name__} {shown} {bool(value)}"


@function
def invert(number: float = 8.0) -> float:
    return 1 / number
