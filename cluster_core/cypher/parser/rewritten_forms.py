"""Expressions that the parser rewrites as simpler ones, so that no later stage needs to know them.

Their own variables have an empty name, which no statement can use.
"""

from cluster_core.cypher.parser.expressions import (
    Binary,
    Call,
    Case,
    Comprehension,
    Connective,
    Constant,
    Expression,
    ListOf,
    Reduce,
    Subscript,
    Unary,
    Variable,
)

__all__ = ["all_reduce", "concatenation", "map_comprehension"]


def all_reduce(reduction: Reduce, condition: Expression) -> Expression:
    """Rewrite ``allReduce`` as a reduction to a pair of the accumulator and the verdict so far."""
    state, accumulator = Variable(""), reduction.accumulator
    verdict = Connective("AND", [_item(state, 1), condition])
    values: Expression = ListOf([_item(state, 0)])
    for result in (reduction.step, ListOf([accumulator, verdict])):
        values = Comprehension(accumulator, values, None, result)
    is_decided = Unary("NOT", _item(state, 1))
    step = Case(None, [is_decided], [state], _item(values, 0))
    initial = ListOf([reduction.initial, Constant(True)])
    return _item(Reduce(state, initial, reduction.variable, reduction.source, step), 1)


def concatenation(texts: list[Expression]) -> Expression:
    """Join strings with ``||``, in a balanced tree."""
    if len(texts) <= 1:
        return texts[0] if texts else Constant("")
    left, right = concatenation(texts[: len(texts) // 2]), concatenation(texts[len(texts) // 2 :])
    return Binary("||", left, right, start=left.start)


def map_comprehension(key: Variable | None, pairs: Comprehension) -> Expression:
    """Rewrite a map comprehension, given as the list comprehension of its pairs.

    With a ``key``, ``{k: v IN source WHERE c | a: b}`` iterates over a map, and becomes
    ``[m IN [source] | MAP [k IN keys(m) | [v IN [m[k]] WHERE c | [a, b]][0]]][0]``.
    """
    if key is None:
        return Unary("MAP", pairs)
    whole, start = Variable(""), pairs.source.start
    value = ListOf([Subscript(whole, key)])
    pair = _item(Comprehension(pairs.variable, value, pairs.condition, pairs.result), 0)
    entries = Comprehension(key, Call("keys", [whole], start=start), None, pair)
    result = Unary("MAP", entries, start=start)
    return _item(Comprehension(whole, ListOf([pairs.source]), None, result), 0)


def _item(items: Expression, index: int) -> Expression:
    return Subscript(items, Constant(index))
