"""Conversion of an embedding program's parameters to Cypher values.

Programs may pass objects that a statement never reads, as a spare parameter or a field of a row.
An unsupported value in such a place is kept, and is reported only if the statement fails on it.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any, Final

from cluster_core.cypher.statements import Statement
from cluster_core.cypher.values import KINDS, Datum
from cluster_core.graph.model.values import Problem, invalid

__all__ = ["with_converted_parameters"]

_LEAVES: Final = frozenset(KINDS) - {list, dict}


def with_converted_parameters(statement: Statement) -> Statement:
    """Raises InvalidRequest if the statement names a parameter of an unsupported type."""
    given: Any = statement.parameters
    if not isinstance(given, Mapping):
        from kotoba_client.array_values import named_values

        given = named_values(given)
    parameters, problems = dict(given), list[Problem]()
    for name, value in given.items():
        reasons: list[str] = []
        try:
            parameters[name] = _converted(value, reasons)
        except (TypeError, ValueError, OverflowError, RecursionError) as error:
            if re.search(rf"\$`?{re.escape(str(name))}(?!\w)", statement.text):
                raise invalid([{"where": f"parameters.{name}", "why": str(error)}]) from None
            reasons.append(str(error))
        if reasons:
            problems.append({"where": f"parameters.{name}", "why": reasons[0]})
    return statement._replace(parameters=parameters, unsupported=problems)


def _converted(value: Any, reasons: list[str]) -> Datum:
    """Convert ``value`` without changing it. ``reasons`` gets the errors of the entries of maps."""
    if type(value) in _LEAVES:
        return value
    if type(value) is list:
        is_flat = _LEAVES.issuperset(map(type, value))
        return value if is_flat else [_converted(item, reasons) for item in value]
    if type(value) is dict and {str}.issuperset(map(type, value)):
        is_flat = _LEAVES.issuperset(map(type, value.values()))
        return value if is_flat else {key: _entry(item, reasons) for key, item in value.items()}
    from cluster_core.cypher.python_values import from_python, from_record

    return from_python(value, from_record)


def _entry(value: Any, reasons: list[str]) -> Datum:
    try:
        return _converted(value, reasons)
    except (TypeError, ValueError, OverflowError) as error:
        reasons.append(str(error))
        return value
