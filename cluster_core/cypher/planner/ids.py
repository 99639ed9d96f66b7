"""Recognizes comparisons with ``id()``, which is an integer or the CID depending on the client."""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

from cluster_core.cypher.binder.bound_tree import IdComparison
from cluster_core.cypher.parser.expressions import Binary, Call, Expression, Slot

__all__ = ["id_comparison", "is_id"]

_MIRRORED: Final = {"=": "=", "<>": "<>", "<": ">", "<=": ">=", ">": "<", ">=": "<="}


def is_id(expression: Expression, aliases: Collection[int] = ()) -> bool:
    """True for a call of ``id()``, and for a slot among ``aliases``."""
    if isinstance(expression, Slot):
        return expression.index in aliases
    return isinstance(expression, Call) and expression.name == "id"


def id_comparison(binary: Binary, aliases: Collection[int] = ()) -> IdComparison | None:
    """``binary`` with the id on the left, if it compares an id with something else.

    The property map of a pattern has no source text of its own, and remains plain equality:
    ``MERGE ({ref: id(n)})`` must look for the value that it would store.
    """
    operator, subject, value = binary.operator, binary.left, binary.right
    if not binary.end or (is_id(subject) and is_id(value)):
        return None
    if operator not in _MIRRORED and operator != "IN":
        return None
    if operator != "IN" and (is_id(value) or not is_id(subject, aliases)):
        operator, subject, value = _MIRRORED[operator], value, subject
    if not is_id(subject, aliases):
        return None
    if isinstance(subject, Call):
        return IdComparison(operator, subject.arguments[0], value, start=binary.start)
    return IdComparison(operator, subject, value, is_alias=True, start=binary.start)
