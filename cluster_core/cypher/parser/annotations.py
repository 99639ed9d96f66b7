"""Parser of annotations, such as ``@Author(name: 'Ada')``. They are checked and then dropped."""

from cluster_core.cypher.errors import syntax_error
from cluster_core.cypher.parser.expression_parser import ExpressionParser
from cluster_core.cypher.parser.expressions import Constant, Expression, ListOf, MapOf

__all__ = ["skip_annotations"]


def skip_annotations(parser: ExpressionParser) -> bool:
    """Consume the annotations before a clause, and return True if there are any."""
    first = parser.position
    while parser.accept("@"):
        start = parser.token.start
        parser.separated(lambda: parser.name("the name of an annotation"), ".")
        parser.expect("(")
        names = parser.until(")", lambda: _parameter(parser))
        if len(names) > 1 and (None in names or len(set(names)) < len(names)):
            message = "each of an annotation's parameters needs a name of its own"
            raise syntax_error("UnexpectedSyntax", message, start)
    return parser.position > first


def _parameter(parser: ExpressionParser) -> str | None:
    """Consume a parameter, and return its name."""
    name = None
    if parser.token.is_name and parser.keys[parser.position + 1] == ":":
        name = parser.name()
        parser.take()
    value = parser.expression()
    for entry in value.values if isinstance(value, MapOf) else [value]:
        if not _is_plain(entry):
            message = (
                "an annotation takes only literals: a boolean, a number, a string, a list of one "
                "of these types, or a map of such values"
            )
            raise syntax_error("UnexpectedSyntax", message, entry.start)
    return name


def _is_plain(value: Expression) -> bool:
    items = value.items if isinstance(value, ListOf) else [value]
    values = [item.value if isinstance(item, Constant) else None for item in items]
    return None not in values and len(set(map(type, values))) <= 1
