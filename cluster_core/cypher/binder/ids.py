"""Binding of comparisons with ``id()``, which is an integer or the CID depending on the client.

Only a comparison that the statement spells out becomes an :class:`IdComparison`. The property map
of a pattern remains plain equality: ``MERGE ({ref: id(n)})`` must look for the value that it would
store. So does a comparison into which a rewrite rule substitutes a call of ``id()``.
"""

from collections.abc import Collection
from typing import Final, Literal

from cluster_core.cypher.binder.bound_tree import IdComparison, IdTest
from cluster_core.cypher.parser.expressions import Binary, Call, Connective, Expression, Slot

__all__ = ["bind_case_test", "bind_comparison", "id_test", "is_id"]

_MIRRORED: Final = {"=": "=", "<>": "<>", "<": ">", "<=": ">=", ">": "<", ">=": "<="}


def is_id(expression: Expression, aliases: Collection[int] = ()) -> bool:
    """True for a call of ``id()``, and for a slot among ``aliases``."""
    if isinstance(expression, Slot):
        return expression.index in aliases
    return isinstance(expression, Call) and expression.name == "id"


def bind_comparison(binary: Binary, aliases: Collection[int] = ()) -> Binary:
    """Return ``binary``, as an :class:`IdComparison` if it compares an id with something else."""
    left, right, is_symmetric = binary.left, binary.right, binary.operator in _MIRRORED
    if (is_id(left) and is_id(right)) or not (is_symmetric or binary.operator == "IN"):
        return binary
    if is_symmetric and is_id(right):
        return _with_id(binary, "right")
    if is_id(left, aliases):
        return _with_id(binary, "left")
    return _with_id(binary, "right") if is_symmetric and is_id(right, aliases) else binary


def bind_case_test(test: Expression) -> Expression:
    """Bind a test of a ``CASE`` whose subject is an id. The subject counts as an alias."""
    match test:
        case Connective():
            return test.rebuilt(bind_case_test)
        case Binary(operator, _, right) if operator in _MIRRORED and not is_id(right):
            return _with_id(test, "left")
    return test


def _with_id(binary: Binary, side: Literal["left", "right"]) -> IdComparison:
    operator, left, right = binary.operator, binary.left, binary.right
    is_alias = not is_id(left if side == "left" else right)
    return IdComparison(operator, left, right, side, is_alias, start=binary.start, end=binary.end)


def id_test(comparison: IdComparison) -> IdTest:
    """Lower a comparison, once no rule will change its operands."""
    operator, subject, value = comparison.operator, comparison.left, comparison.right
    if comparison.id_side == "right":
        operator, subject, value = _MIRRORED[operator], value, subject
    match subject:
        case Call("id", [element]) if not comparison.is_alias:
            return IdTest(operator, element, value, start=comparison.start)
    return IdTest(operator, subject, value, is_alias=True, start=comparison.start)
