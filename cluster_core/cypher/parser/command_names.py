"""Parser of the names in administration commands. Each may be a parameter."""

from collections.abc import Callable

from cluster_core.cypher.parser.expressions import Constant, Expression, ListOf, Parameter
from cluster_core.cypher.parser.lexer import PARAMETER
from cluster_core.cypher.parser.token_stream import TokenStream

__all__ = ["database_name", "name_list", "parameter", "simple_name"]


def parameter(parser: TokenStream) -> Parameter:
    token = parser.take()
    return Parameter(token.text, start=token.start, end=token.end)


def simple_name(parser: TokenStream) -> Expression:
    return parameter(parser) if parser.key == PARAMETER else Constant(parser.whole(parser.name()))


def database_name(parser: TokenStream) -> Expression:
    if parser.key == PARAMETER:
        return parameter(parser)
    parts = parser.separated(lambda: parser.name("the name of a database"), ".")
    return Constant(parser.whole(".".join(parts)))


def name_list(
    parser: TokenStream, read: Callable[[TokenStream], Expression] = simple_name
) -> Expression:
    return ListOf(parser.separated(lambda: read(parser)))
