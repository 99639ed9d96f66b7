"""Conversion of an embedding program's parameters to Cypher values.

Programs may pass any object that a statement ignores, tests for null or returns. So an unsupported
value is kept, and is reported only if the statement fails on it. Frames and arrays are the
exception, since ``UNWIND`` would take an unconverted one for a single row.
"""

import re
from collections.abc import Mapping
from typing import Any, Final

from cluster_core.cypher.statements import Statement
from cluster_core.cypher.values import KINDS, Datum
from cluster_core.graph.model.values import Problem, invalid

__all__ = ["with_converted_parameters"]

_LEAVES: Final = frozenset(KINDS) - {list, dict}
_ARRAY_LIBRARIES: Final = ("numpy", "pandas", "polars", "pyarrow")


def with_converted_parameters(statement: Statement) -> Statement:
    """Raises InvalidRequest if the statement names an unsupported frame or array, or a cycle."""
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
            is_array = type(value).__module__.partition(".")[0] in _ARRAY_LIBRARIES
            is_named = re.search(rf"\$`?{re.escape(str(name))}(?!\w)", statement.text)
            if is_named and (is_array or isinstance(error, RecursionError)):
                raise invalid([{"where": f"parameters.{name}", "why": str(error)}]) from None
            reasons.append(str(error))
        if reasons:
            problems.append({"where": f"parameters.{name}", "why": reasons[0]})
    return statement._replace(parameters=parameters, unsupported=problems)


def _converted(value: Any, reasons: list[str]) -> Datum:
    """Convert ``value`` without changing it. ``reasons`` gets the errors of its items."""
    if type(value) in _LEAVES:
        return value
    if type(value) is tuple:
        value = list(value)
    if type(value) is list:
        is_flat = _LEAVES.issuperset(map(type, value))
        return value if is_flat else [_entry(item, reasons) for item in value]
    if type(value) is dict and {str}.issuperset(map(type, value)):
        is_flat = _LEAVES.issuperset(map(type, value.values()))
        return value if is_flat else {key: _entry(item, reasons) for key, item in value.items()}
    from cluster_core.cypher.semantics.python_values import from_python, from_record

    return from_python(value, from_record)


def _entry(value: Any, reasons: list[str]) -> Datum:
    try:
        return _converted(value, reasons)
    except (TypeError, ValueError, OverflowError) as error:
        reasons.append(str(error))
        return value
