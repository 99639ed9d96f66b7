"""Parser of planner hints: the ``USING`` phrases after the patterns of a ``MATCH``."""

from __future__ import annotations

from cluster_core.cypher.parser.clauses import Hint
from cluster_core.cypher.parser.token_stream import TokenStream

__all__ = ["hints_of"]


def hints_of(stream: TokenStream) -> tuple[Hint, ...]:
    hints = []
    while stream.key == "USING":
        start = stream.take().start
        hints.append(stream.placed(_hint(stream), start))
    return tuple(hints)


def _hint(stream: TokenStream) -> Hint:
    if stream.accept("JOIN"):
        stream.expect("ON")
        return Hint("join", stream.separated(stream.variable))
    is_scan = stream.accept("SCAN")
    if not is_scan:
        if stream.key in ("RANGE", "TEXT", "POINT"):
            stream.take()
        if not stream.accept("INDEX"):
            raise stream.unexpected("`INDEX`, `SCAN` or `JOIN`")
        if not stream.sees("SEEK", ":"):  # which would be a variable
            stream.accept("SEEK")
    variable = stream.variable()
    stream.expect(":")
    label = stream.name("a label or a type")
    if is_scan:
        return Hint("scan", [variable], label)
    stream.expect("(")
    properties = stream.separated(lambda: stream.name("the name of a property"))
    stream.expect(")")
    return Hint("index", [variable], label, tuple(properties))
