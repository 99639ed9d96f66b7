"""Parser of the ``SEARCH`` of a ``MATCH``, and of the filter that its vector index evaluates."""

from collections.abc import Iterator
from typing import Final, Literal

from cluster_core.cypher.errors import syntax_error
from cluster_core.cypher.parser.clauses import Search
from cluster_core.cypher.parser.expression_parser import ExpressionParser
from cluster_core.cypher.parser.expressions import (
    Binary,
    Connective,
    Constant,
    Expression,
    ListOf,
    MapOf,
    Parameter,
    Property,
    Unary,
    Variable,
)
from cluster_core.cypher.parser.lexer import PARAMETER

__all__ = ["search_clause"]

_KINDS: Final[dict[str, Literal["vector", "fulltext"]]] = {
    "VECTOR": "vector",
    "FULLTEXT": "fulltext",
}
_MIRRORED: Final = {"=": "=", "<": ">", "<=": ">=", ">": "<", ">=": "<="}


def search_clause(parser: ExpressionParser) -> Search | None:
    """Parse ``SEARCH`` if it comes next."""
    start = parser.token.start
    if not parser.accept("SEARCH"):
        return None
    element = parser.variable()
    parser.expect("IN", "(")
    if parser.key not in _KINDS:
        raise parser.unexpected("`VECTOR INDEX` or `FULLTEXT INDEX`")
    kind = _KINDS[parser.take().key]
    parser.expect("INDEX")
    index = _index_name(parser, may_be_parameter=kind == "fulltext")
    parser.expect("FOR")
    query = parser.expression()
    options, skip = (_filter(parser, element), None) if kind == "vector" else _text_options(parser)
    parser.expect("LIMIT")
    limit = parser.expression()
    parser.expect(")")
    score = parser.variable() if parser.accept("SCORE", "AS") else None
    return parser.placed(Search(element, kind, index, query, options, skip, limit, score), start)


def _index_name(parser: ExpressionParser, *, may_be_parameter: bool) -> Expression:
    start = parser.token.start
    if parser.key != PARAMETER:
        return Constant(parser.name("the name of an index"))
    if not may_be_parameter:
        raise parser.refusal("in SEARCH, the name of a vector index cannot be a parameter")
    return parser.placed(Parameter(parser.take().text), start)


def _filter(parser: ExpressionParser, element: Variable) -> Expression:
    where = parser.where()
    if parser.key in ("WITH", "SKIP", "OFFSET"):
        raise parser.refusal("only a full-text SEARCH can have WITH ANALYZER, SKIP or OFFSET")
    return ListOf([] if where is None else list(_conjuncts(where, element)))


def _text_options(parser: ExpressionParser) -> tuple[Expression, Expression | None]:
    options = {"analyzer": parser.expression()} if parser.accept("WITH", "ANALYZER") else {}
    if parser.key == "WHERE":
        raise parser.refusal("a full-text SEARCH has no WHERE of its own: put it after the `)`")
    skip = parser.expression() if parser.accept("SKIP") or parser.accept("OFFSET") else None
    return MapOf([*options], [*options.values()]), skip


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
        "or IS NULL, joined by AND: the WHERE of its MATCH can have any condition"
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
