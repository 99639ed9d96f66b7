"""Static type inference and type checking of expressions.

An expression is rejected here only if it is wrong for every possible value. Other type errors are
raised at run time.
"""

from functools import reduce
from operator import or_
from typing import Final

from cluster_core.cypher.binder.bound_tree import Nested
from cluster_core.cypher.binder.scopes import StatementInfo
from cluster_core.cypher.errors import COMPILE_TIME, CypherError, syntax_error
from cluster_core.cypher.functions import FUNCTIONS
from cluster_core.cypher.parser import expressions
from cluster_core.cypher.parser.expressions import Expression
from cluster_core.cypher.procedures.registry import ALL_AGGREGATES
from cluster_core.cypher.semantics.stringification import SCALARS
from cluster_core.cypher.values import Kind, kind_of, lacks_properties

__all__ = ["check_operands", "item_kind", "kind", "require"]

_SCALABLE: Final = Kind.NUMBER | Kind.DURATION
_WITH_KEYS: Final = Kind.MAP | Kind.ELEMENT | Kind.TEMPORAL | Kind.POINT
_JOINABLE: Final = Kind.STRING | Kind.LIST
_OPERANDS: Final = {
    "-": (Kind.NUMBER | Kind.TEMPORAL, _SCALABLE),
    "*": (_SCALABLE, _SCALABLE),
    "/": (_SCALABLE, Kind.NUMBER),
    "%": (Kind.NUMBER, Kind.NUMBER),
    "^": (Kind.NUMBER, Kind.NUMBER),
    "||": (_JOINABLE | Kind.PATH, _JOINABLE | Kind.PATH),
    "IN": (Kind.ANY, Kind.LIST),
}
_RESULTS: Final = {
    "+": Kind.NUMBER | Kind.TEMPORAL | _JOINABLE | Kind.BYTES,
    "-": Kind.NUMBER | Kind.TEMPORAL,
    "*": _SCALABLE,
    "/": _SCALABLE,
    "%": Kind.NUMBER,
    "^": Kind.FLOAT,
    "||": _JOINABLE,
    "PATH": Kind.PATH,
    "MAP": Kind.MAP,
    "SCALAR": SCALARS,
    "EXISTS": Kind.BOOLEAN,
    "COUNT": Kind.INTEGER,
    "COLLECT": Kind.LIST,
}
_JOINED_BY: Final = {"+": Kind.MAP, "||": Kind.PATH}
"""Results that need two operands of their own type."""
_ALWAYS: Final[dict[type, Kind]] = {
    **dict.fromkeys((expressions.ListOf, expressions.Slice, expressions.Comprehension), Kind.LIST),
    **dict.fromkeys((expressions.MapOf, expressions.MapProjection), Kind.MAP),
    **dict.fromkeys(
        (expressions.HasLabels, expressions.Connective, expressions.Quantifier), Kind.BOOLEAN
    ),
    **dict.fromkeys(
        (expressions.IsTyped, expressions.IsNormalized, expressions.HasDynamicLabels), Kind.BOOLEAN
    ),
}


def kind(expression: Expression, info: StatementInfo) -> Kind:
    """Return the possible types of a bound expression."""
    match expression:
        case expressions.Slot():
            return info.kinds[expression.index]
        case expressions.Constant():
            return kind_of(expression.value)
        case expressions.Parameter(_, expressions.LiteralType(known)):
            return known
        case expressions.Binary() | expressions.Unary():
            return _result_kind(expression, info)
        case expressions.Call():
            return (FUNCTIONS.get(expression.name) or ALL_AGGREGATES[expression.name]).gives
        case Nested("FIRST", query):
            return info.kinds[next(iter(query.columns.values()))]
        case Nested():
            return _RESULTS[expression.kind]
    return _ALWAYS.get(type(expression), Kind.ANY)


def _result_kind(operation: expressions.Binary | expressions.Unary, info: StatementInfo) -> Kind:
    result = _RESULTS.get(operation.operator, Kind.BOOLEAN)
    own = _JOINED_BY.get(operation.operator)
    if own is None or isinstance(operation, expressions.Unary):
        return result
    may_join = kind(operation.right, info) & own and kind(operation.left, info) & own
    return result | own if may_join else result


def item_kind(items: Expression, info: StatementInfo) -> Kind:
    if isinstance(items, expressions.ListOf) and items.items:
        return reduce(or_, (kind(item, info) for item in items.items))
    if isinstance(items, expressions.Parameter) and items.literal is not None:
        return items.literal.item_kind
    return Kind.ANY


def require(expression: Expression, wanted: Kind, info: StatementInfo, consumer: str) -> Expression:
    if wanted is not Kind.ANY and not (found := kind(expression, info)) & wanted:
        message = f"{consumer} takes {wanted}, not {found}"
        raise syntax_error("InvalidArgumentType", message, expression.start)
    return expression


def check_operands(expression: Expression, info: StatementInfo) -> None:
    match expression:
        case expressions.Property(subject):
            found = kind(subject, info)
            if not found & _WITH_KEYS:
                raise CypherError(
                    "SyntaxError" if found is Kind.PATH else "TypeError",
                    "InvalidArgumentType",
                    lacks_properties(found),
                    phase=COMPILE_TIME,
                    offset=subject.start,
                )
        case expressions.Binary(operator, left, right) if operator in _OPERANDS:
            require(left, _OPERANDS[operator][0], info, operator)
            require(right, _OPERANDS[operator][1], info, operator)
        case expressions.Unary("-" | "+" as operator, operand):
            require(operand, _SCALABLE, info, operator)
        case expressions.Unary("PATH", elements):
            for element in elements.parts():
                require(element, Kind.ELEMENT, info, "PATH")
        case expressions.HasLabels(subject):
            require(subject, Kind.ELEMENT, info, "a label predicate")
        case expressions.HasDynamicLabels(subject, _, values):
            require(subject, Kind.ELEMENT, info, "a label predicate")
            for value in values:
                require(value, Kind.STRING | Kind.LIST, info, "a dynamic label or type")
        case expressions.MapProjection(subject):
            require(subject, Kind.ELEMENT | Kind.MAP, info, "a map projection")
