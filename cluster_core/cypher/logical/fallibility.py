"""Error analysis: proves from static types that an expression raises no error for any row.

Only such an expression may be evaluated for rows that the written statement never gives it. The
proof does not cover resource limits, or elements that the statement has deleted.
"""

from dataclasses import dataclass, field
from typing import Final

from cluster_core.cypher.binder.bound_tree import Nested
from cluster_core.cypher.binder.scopes import StatementInfo
from cluster_core.cypher.binder.type_inference import kind
from cluster_core.cypher.functions import FUNCTIONS
from cluster_core.cypher.logical.analysis import expressions_of, operators_of
from cluster_core.cypher.logical.operators import (
    Filter,
    Match,
    Operator,
    Prefilter,
    Projection,
)
from cluster_core.cypher.parser import expressions as tree
from cluster_core.cypher.parser.expressions import Call, Expression, Slot
from cluster_core.cypher.values import Kind

__all__ = ["COMPARISONS", "can_raise", "is_trivial"]

COMPARISONS: Final = frozenset(
    ("=", "<>", "<", "<=", ">", ">=", "IN", "STARTS WITH", "ENDS WITH", "CONTAINS")
)
_TOTAL_FUNCTIONS: Final = frozenset(
    (
        "coalesce",
        "elementid",
        "endnode",
        "keys",
        "labels",
        "length",
        "nodes",
        "properties",
        "relationships",
        "size",
        "startnode",
        "type",
    )
)
"""They have a result for all arguments of their declared types."""
_TOTAL: Final = (Slot, tree.Constant, tree.Parameter, tree.ListOf, tree.MapOf, tree.IsTyped)
_ITEMS: Final = {"nodes": Kind.NODE, "relationships": Kind.RELATIONSHIP}


def can_raise(expression: Expression, info: StatementInfo, *, as_condition: bool = False) -> bool:
    """Return False only if no row makes it fail. A condition also fails if it is no boolean."""
    return not _Prover(info).gives(expression, Kind.BOOLEAN if as_condition else Kind.ANY)


def is_trivial(value: Expression, info: StatementInfo) -> bool:
    """Return True for a mere lookup, which may be repeated, or evaluated for further rows."""
    match value:
        case tree.Property(Slot()) | Call(
            "elementid" | "labels" | "length" | "nodes" | "relationships" | "type", [Slot()]
        ):
            return not can_raise(value, info)
    return isinstance(value, Slot | tree.Constant | tree.Parameter)


@dataclass(slots=True)
class _Prover:
    info: StatementInfo
    items: dict[int, Kind] = field(default_factory=dict)
    """The types of the loop variables that range over a path."""

    def gives(self, expression: Expression, wanted: Kind = Kind.ANY) -> bool:
        """Return True if the result is always null or of a ``wanted`` type."""
        if isinstance(expression, Prefilter):
            return True
        item = self.items.get(expression.index) if isinstance(expression, Slot) else None
        return (item or kind(expression, self.info)) in wanted and self._is_total(expression)

    def _is_total(self, expression: Expression) -> bool:
        wanted = Kind.ANY
        match expression:
            case Nested(_, query):
                return all(map(self.runs, operators_of(query)))
            case tree.Quantifier(_, Slot(slot), Call(name) as source, test) if name in _ITEMS:
                self.items[slot] = _ITEMS[name]
                return self.gives(source) and self.gives(test, Kind.BOOLEAN)
            case tree.Binary(operator, left, right) if operator in COMPARISONS:
                if FUNCTIONS["id"].gives in (kind(left, self.info), kind(right, self.info)):
                    return False  # where id() is the CID, it refuses numbers
            case Call(name) if name in _TOTAL_FUNCTIONS:
                wanted = FUNCTIONS[name].kind_at(0)
            case tree.Property():
                wanted = Kind.ELEMENT | Kind.MAP
            case tree.HasLabels():
                wanted = Kind.ELEMENT
            case tree.Connective() | tree.Unary("NOT"):
                wanted = Kind.BOOLEAN
            case tree.Unary("IS NULL" | "IS NOT NULL") | Call("count" | "collect"):
                pass
            case _ if not isinstance(expression, _TOTAL):
                return False
        return all(self.gives(part, wanted) for part in expression.parts())

    def runs(self, operator: Operator) -> bool:
        match operator:
            case Filter(conditions):
                return all(self.gives(condition, Kind.BOOLEAN) for condition in conditions)
            case Match(graph):
                return (
                    all(self.info.kinds[node] is Kind.NODE for node in graph.nodes)
                    and all(
                        link.slot in graph.declares and not link.shortest for link in graph.links
                    )
                    and self.runs(Filter(graph.conditions + graph.link_conditions))
                )
            case Projection(skip=None, limit=None):
                return all(map(self.gives, expressions_of(operator)))
        return False
