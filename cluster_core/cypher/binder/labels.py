"""Binding of the label expressions in patterns and in ``SET``, which may have dynamic terms."""

from cluster_core.cypher.binder.expressions import bind
from cluster_core.cypher.binder.scopes import Scope
from cluster_core.cypher.binder.type_inference import require
from cluster_core.cypher.parser.expressions import (
    Expression,
    HasDynamicLabels,
    HasLabels,
    Labels,
    Slot,
)
from cluster_core.cypher.values import Kind

__all__ = ["bind_label_values", "label_conditions"]


def bind_label_values(values: list[Expression], scope: Scope) -> list[Expression]:
    wanted = Kind.STRING | Kind.LIST
    return [
        require(bind(it, scope), wanted, scope.info, "a dynamic label or type") for it in values
    ]


def label_conditions(slot: int, labels: Labels, start: int, scope: Scope) -> list[Expression]:
    """Return the conditions on a pattern element. The ``A`` of ``:A:$(x)`` gets one of its own,
    so that a scan or an index can use it."""
    if not (dynamic := labels.dynamic_terms()):
        return [HasLabels(Slot(slot), labels, start=start)]
    values = bind_label_values([term.value for term in dynamic], scope)
    whole = HasDynamicLabels(Slot(slot), labels.blanked(), values, start=start)
    names: list[Labels | str] = [term for term in labels.terms if isinstance(term, str)]
    if not names or labels.operator != "all":
        return [whole]
    return [HasLabels(Slot(slot), Labels("all", names), start=start), whole]
