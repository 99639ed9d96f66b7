"""Node filters: the Cypher predicates on ``n`` that GDS allows, evaluated on a named graph."""

from functools import reduce
from typing import Final

import numpy as np

from cluster_core.columns.primitives.arrays import Array, compute
from cluster_core.cypher.errors import CypherError, argument_error
from cluster_core.cypher.parser.expressions import (
    Binary,
    Connective,
    Constant,
    Expression,
    HasLabels,
    Property,
    Unary,
    Variable,
)
from cluster_core.cypher.parser.parser import parse_expression
from cluster_core.cypher.procedures.gds.graph import Graph, is_missing, require_known
from cluster_core.cypher.procedures.signatures import Invocation

__all__ = ["filtered_nodes"]

_CHARACTERS_MAX: Final = 4_000
_COMPARISONS: Final[dict[str, np.ufunc]] = {
    "=": np.equal,
    "<>": np.not_equal,
    "<": np.less,
    "<=": np.less_equal,
    ">": np.greater,
    ">=": np.greater_equal,
}
_CONNECTIVES: Final[dict[str, np.ufunc]] = {
    "AND": np.logical_and,
    "OR": np.logical_or,
    "XOR": np.logical_xor,
}
_GRAMMAR: Final = (
    "`nodeFilter` takes labels of `n` and comparisons of numbers, with AND, OR, XOR and NOT"
)


async def filtered_nodes(call: Invocation, graph: Graph[Array], text: str) -> Array:
    """Return a mask of the nodes. A comparison with a missing value is false."""
    if len(text) > _CHARACTERS_MAX:
        raise argument_error(f"`nodeFilter` can have at most {_CHARACTERS_MAX:,} characters")
    try:
        predicate = parse_expression("true" if text.strip() == "*" else text)
    except CypherError as error:
        raise argument_error(f"`nodeFilter` is not valid: {error.detail}") from None
    call.keep(size := len(graph.ids) * (16 + text.count("(")))
    return await compute(size, lambda: _mask(graph, predicate))


def _mask(graph: Graph[Array], predicate: Expression) -> Array:
    match predicate:
        case Constant(bool(value)):
            return np.full(len(graph.ids), value)
        case Unary("NOT", operand):
            return ~_mask(graph, operand)
        case Connective(operator, operands):
            return reduce(_CONNECTIVES[operator], (_mask(graph, operand) for operand in operands))
        case HasLabels(Variable("n"), labels) if names := labels.names("all"):
            require_known(names, graph.labels, "label")
            return reduce(np.logical_and, (graph.labels[name].members for name in names))
        case Binary(operator, left, right) if operator in _COMPARISONS:
            sides = _numbers(graph, left), _numbers(graph, right)
            holds: Array = _COMPARISONS[operator](*sides)
            holds[is_missing(sides[0]) | is_missing(sides[1])] = False
            return holds
    raise argument_error(_GRAMMAR)


def _numbers(graph: Graph[Array], operand: Expression) -> Array:
    match operand:
        case Constant(int(value) | float(value)):
            return np.broadcast_to(value, len(graph.ids))
        case Property(Variable("n"), key):
            require_known([key], graph.properties, "node property")
            if graph.properties[key].ndim == 1:
                return graph.properties[key]
    raise argument_error(_GRAMMAR)
