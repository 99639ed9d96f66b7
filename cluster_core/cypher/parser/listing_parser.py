"""Parser of the subjects and filters of ``SHOW`` for routines, databases and the user."""

from __future__ import annotations

from typing import Final

from cluster_core.cypher.parser.expression_parser import ExpressionParser
from cluster_core.cypher.parser.expressions import Constant, Expression
from cluster_core.cypher.parser.lexer import END, PARAMETER
from cluster_core.cypher.parser.token_stream import TokenStream

__all__ = ["shown_deployment", "shown_routines"]

_ORIGINS: Final = {("ALL",): None, ("BUILT", "IN"): True, ("USER", "DEFINED"): False}


def shown_routines(parser: TokenStream) -> tuple[str, list[Expression]] | None:
    """Return the subject and the arguments of its procedure, or None without consuming a token."""
    start = parser.position
    is_built_in = next((it for words, it in _ORIGINS.items() if parser.accept(*words)), None)
    if parser.accept("FUNCTION") or parser.accept("FUNCTIONS"):
        _executable_by(parser)  # every key may call every function
        return "functions", [Constant(is_built_in)]
    if is_built_in is not None:
        raise parser.unexpected("`FUNCTIONS`")
    if parser.accept("PROCEDURE") or parser.accept("PROCEDURES"):
        return "procedures", _executable_by(parser)
    parser.position = start
    return None


def shown_deployment(parser: ExpressionParser) -> tuple[str, list[Expression]] | None:
    """As :func:`shown_routines`, for ``CURRENT USER`` and ``[DEFAULT | HOME] DATABASE[S]``."""
    if parser.accept("CURRENT", "USER"):
        return "user", []
    if parser.accept("DEFAULT", "DATABASE") or parser.accept("HOME", "DATABASE"):
        return "default database", []
    if not (parser.accept("DATABASE") or parser.accept("DATABASES")):
        return None
    if parser.key in (END, ";", "YIELD", "WHERE"):
        return "databases", []
    if parser.key == PARAMETER:
        return "databases", [parser.expression()]
    parts = parser.separated(lambda: parser.name("the name of a database"), ".")
    return "databases", [Constant(".".join(parts))]


def _executable_by(parser: TokenStream) -> list[Expression]:
    """Return no argument without this filter, and null for the current user."""
    if not parser.accept("EXECUTABLE"):
        return []
    if parser.accept("BY", "CURRENT", "USER") or not parser.accept("BY"):
        return [Constant(None)]
    return [Constant(parser.name("the name of an API key"))]
