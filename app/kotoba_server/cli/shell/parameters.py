"""Parameters of the Cypher shell, as ``--param`` and ``:param`` set them."""

import re
from collections.abc import Callable
from typing import Any, Final

from kotoba_server.command_errors import Misused
from kotoba_server.connection.json_input import BadJson, NotJson, read_json

__all__ = ["is_expression", "parameters_of_expression", "parameters_of_text"]

_ASSIGNMENT: Final = re.compile(
    r"\s*\$?(?P<name>(?:`[^`]*`)+|\w+)\s*(?:=>|:(?:\s*=>)?)(?P<expression>.*)", re.DOTALL
)
_ELEMENTS: Final = frozenset({"node", "edge", "path"})


def is_expression(assignment: str) -> bool:
    """Return whether this is ``name => value``, ``name: value`` or a map."""
    return assignment.lstrip().startswith("{") or _ASSIGNMENT.match(assignment) is not None


def parameters_of_text(assignment: str) -> dict[str, Any]:
    """Read ``name=value``, where the value is JSON or else a string. Raises Misused."""
    name, equals, value = (part.strip() for part in assignment.partition("="))
    if not (name and equals):
        raise Misused("a parameter is NAME=VALUE, NAME => EXPRESSION, or {NAME: EXPRESSION}")
    try:
        return {name: read_json(value)}
    except BadJson as error:
        if value.startswith(("[", "{", '"')) or not isinstance(error, NotJson):
            raise Misused(f"the parameter {name} cannot be sent: {error}") from None
        return {name: value}


def parameters_of_expression(assignment: str, evaluate: Callable[[str], Any]) -> dict[str, Any]:
    """Evaluate an assignment for which :func:`is_expression` holds. Raises Misused."""
    if parts := _ASSIGNMENT.match(assignment):
        name, expression = parts["name"], parts["expression"].strip()
        if not expression:
            raise Misused(f"the parameter {name} has no value")
        unquoted = name[1:-1].replace("``", "`") if name.startswith("`") else name
        values = {unquoted: evaluate(expression)}
    elif (entries := _entries(evaluate(assignment))) is not None:
        values = entries
    else:
        raise Misused("the expression is not a map; write :param NAME => EXPRESSION")
    for name, value in values.items():
        if _has_element(value):
            raise Misused(f"the parameter {name} cannot hold a node, a relationship or a path")
    return values


def _entries(value: Any) -> dict[str, Any] | None:
    """Return the entries of a map in the JSON form of the API, or None for another value."""
    if not isinstance(value, dict):
        return None
    if value.keys() != {"/"}:
        return value
    return value["/"].get("map") if isinstance(value["/"], dict) else None


def _has_element(value: Any) -> bool:
    if isinstance(value, list):
        return any(map(_has_element, value))
    if (entries := _entries(value)) is not None:
        return any(map(_has_element, entries.values()))
    return isinstance(value, dict) and not _ELEMENTS.isdisjoint(value["/"])
