"""Parser of the ``SEARCH`` of a ``MATCH``, and of the filter that its vector index evaluates."""

from collections.abc import Iterator
from typing import Final

from cluster_core.cypher.errors import syntax_error
from cluster_core.cypher.parser.clauses import Search
from cluster_core.cypher.parser.expression_parser import ExpressionParser
from cluster_core.cypher.parser.expressions import (
    Binary,
    Connective,
    Constant,
    Expression,
    ListOf,
    Property,
    Unary,
    Variable,
)

__all__ = ["search_clause"]

_MIRRORED: Final = {"=": "=", "<": ">", "<=": ">=", ">": "<", ">=": "<="}


def search_clause(parser: ExpressionParser) -> Search | None:
    """Parse ``SEARCH`` if it comes next."""
    start = parser.token.start
    if not parser.accept("SEARCH"):
        return None
    element = parser.variable()
    parser.expect("IN", "(")
    if parser.key == "FULLTEXT":
        raise parser.unsupported("SEARCH takes no full-text index: use db.index.fulltext.query…()")
    parser.expect("VECTOR", "INDEX")
    index = parser.name("the name of a vector index")
    parser.expect("FOR")
    vector, where = parser.expression(), parser.where()
    parser.expect("LIMIT")
    limit = parser.expression()
    parser.expect(")")
    score = parser.variable() if parser.accept("SCORE", "AS") else None
    conjuncts = ListOf([] if where is None else list(_conjuncts(where, element)))
    return parser.placed(Search(element, index, vector, conjuncts, limit, score), start)


def _conjuncts(condition: Expression, element: Variable) -> Iterator[Expression]:
    if isinstance(condition, Connective) and condition.operator == "AND":
        for operand in condition.operands:
            yield from _conjuncts(operand, element)
        return
    for subject, operator, value in _readings(condition):
        match subject:
            case Property(owner, key) if owner == element:
                yield ListOf([Constant(key), Constant(operator), value])
                return
    message = (
        f"the filter of SEARCH can only test properties of `{element.name}` by =, <, <=, >, >=, IN "
        "or IS NULL, joined by AND: a WHERE after the SEARCH filters its hits by any condition"
    )
    raise syntax_error("UnsupportedFeature", message, condition.start)


def _readings(condition: Expression) -> Iterator[tuple[Expression, str, Expression]]:
    match condition:
        case Binary(operator, left, right) if operator in _MIRRORED:
            yield from ((left, operator, right), (right, _MIRRORED[operator], left))
        case Binary("IN", left, right):
            yield left, "IN", right
        case Unary("IS NULL" | "IS NOT NULL" as operator, operand):
            yield operand, operator, Constant(None)
        case Unary("NOT", operand):
            yield operand, "=", Constant(False)
        case _:
            yield condition, "=", Constant(True)
