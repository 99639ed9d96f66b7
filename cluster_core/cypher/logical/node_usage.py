"""Usage analysis: the labels and properties of stored nodes that a statement can read.

The result must cover everything that can influence the statement, or a conflict would go unnoticed
(``graph/evaluation/node_usage.py``). So the analysis visits every field of the bound tree, and a
construct that it does not know uses whole records if a node can reach it.

What a statement assigns, and the nodes that it returns, are recorded while it runs.
"""

from collections.abc import Iterator
from dataclasses import fields, is_dataclass
from functools import cache
from typing import Final

from cluster_core.cypher.binder import bound_tree
from cluster_core.cypher.binder.scopes import StatementInfo
from cluster_core.cypher.parser import expressions as tree
from cluster_core.cypher.parser.clauses import SetProperties
from cluster_core.cypher.parser.expressions import Expression
from cluster_core.cypher.values import Kind
from cluster_core.graph.evaluation.node_usage import NodeUsage, usage_of

__all__ = ["WITH_NODES", "node_usage", "parts_of"]

WITH_NODES: Final = Kind.ELEMENT | Kind.PATH | Kind.LIST | Kind.MAP
_SCALAR_FUNCTIONS: Final = frozenset(
    ("count", "elementid", "id", "length", "size", "sum", "type", "labels")
)
"""They return no node. Of a node's content, only ``labels`` reads anything."""
_STRUCTURAL_FUNCTIONS: Final = frozenset(
    ("coalesce", "collect", "head", "last", "max", "min", "reverse", "tail")
) | {"endnode", "nodes", "relationships", "startnode"}
"""They may return a node, and read no content. Nodes are compared and ordered by their ids."""
_OPAQUE: Final = (
    *(tree.Constant, tree.Parameter, tree.Slot, tree.ListOf, tree.MapOf, tree.Slice, tree.Unary),
    *(tree.Binary, tree.Connective, tree.Case, tree.CaseSubject, tree.Comprehension, tree.Reduce),
    *(tree.Quantifier, tree.IsTyped, tree.IsNormalized, bound_tree.Nested),
)
"""The expressions that pass nodes on without looking into them."""


def node_usage(query: bound_tree.Query, info: StatementInfo) -> NodeUsage | None:
    """Return what ``query`` reads of nodes, or None for everything. Parameters hold no nodes."""
    if info.procedures:
        return None
    analysis = _Analysis(info.kinds)
    analysis.visit(query)
    if analysis.uses_all:
        return None
    return usage_of(None if analysis.uses_all_labels else analysis.labels, analysis.properties)


class _Analysis:
    def __init__(self, kinds: list[Kind]) -> None:
        self.labels: set[str] = set()
        self.properties: set[str] = set()
        self.uses_all_labels = self.uses_all = False
        self._kinds = kinds
        self._is_data: dict[int, bool] = {}
        """True for a slot that is never assigned a value with a node in it."""

    def visit(self, query: bound_tree.Query) -> None:
        parts = list(parts_of(query))
        for part in parts:
            self._trace(part)
        for part in parts:
            self._record(part)

    def _trace(self, part: object) -> None:
        match part:
            case bound_tree.Unwind() | bound_tree.Foreach():
                self._assign(part.slot, part.source)
            case bound_tree.LoadCsv():
                self._is_data[part.slot] = True
            case bound_tree.Graph():
                self.uses_all |= any(map(self._is_data.get, part.declares))
                self._is_data |= dict.fromkeys(part.declares, False)
            case bound_tree.Projection():
                for slot, value in (*part.computed, *part.aggregates, *part.results):
                    self._assign(slot, value)

    def _assign(self, slot: int, value: Expression) -> None:
        """A column of a ``UNION`` is assigned in each branch."""
        if self._is_data.get(slot) and self._may_hold_node(value):
            self.uses_all = True  # other slots may have been derived from this one
        self._is_data.setdefault(slot, not self._may_hold_node(value))

    def _may_hold_node(self, value: Expression) -> bool:
        waiting = [value]
        while waiting:
            match part := waiting.pop():
                case tree.Slot(slot):
                    if self._kinds[slot] & WITH_NODES and not self._is_data.get(slot):
                        return True
                case tree.Property(tree.Slot(slot)) if self._kinds[slot] in Kind.ELEMENT:
                    pass
                case tree.Call(name) if name in _SCALAR_FUNCTIONS:
                    pass
                case bound_tree.Nested(kind):
                    if kind not in ("COUNT", "EXISTS"):
                        return True
                case _:
                    waiting.extend(part.parts())
        return False

    def _may_be_node(self, value: Expression) -> bool:
        is_relationship = type(value) is tree.Slot and self._kinds[value.index] is Kind.RELATIONSHIP
        return not is_relationship and self._may_hold_node(value)

    def _record(self, part: object) -> None:
        match part:
            case tree.Property(subject, key):
                if self._may_be_node(subject):
                    self.properties.add(key)
            case tree.HasLabels(_, labels):
                self._record_labels(labels)
            case tree.HasDynamicLabels() | tree.Call("labels"):
                self.uses_all_labels = True
            case tree.Subscript(
                _, tree.Constant(int()) | tree.Parameter(literal=(Kind.INTEGER, *_))
            ):
                pass
            case tree.Subscript(subject) | tree.MapProjection(subject, True):
                self.uses_all |= self._may_be_node(subject)
            case tree.MapProjection():
                pass
            case tree.Call(name) if name in _SCALAR_FUNCTIONS or name in _STRUCTURAL_FUNCTIONS:
                pass
            case SetProperties(_, source):
                self._record_map(source)
            case bound_tree.NewNode() | bound_tree.NewRelationship() if part.properties:
                self._record_map(part.properties)
            case bound_tree.CallProcedure():
                self.uses_all = True
            case Expression() if not isinstance(part, _OPAQUE):
                self.uses_all |= any(map(self._may_hold_node, part.parts()))

    def _record_map(self, source: Expression) -> None:
        """Record the use of ``source`` as a map of properties, which a node can stand for."""
        self.uses_all |= not isinstance(source, tree.MapOf) and self._may_be_node(source)

    def _record_labels(self, labels: tree.Labels) -> None:
        self.uses_all_labels |= not labels.terms
        for term in labels.terms:
            if isinstance(term, str):
                self.labels.add(term)
            else:
                self._record_labels(term)


def parts_of(root: object) -> Iterator[object]:
    """Yield each clause, pattern and expression in ``root`` once, in the order of the text."""
    waiting, seen = [root], set[int]()
    while waiting:
        kind: type = type(part := waiting.pop())
        if isinstance(part, list | tuple):
            waiting.extend(reversed(part))
        elif (names := _fields_of(kind)) and id(part) not in seen:
            seen.add(id(part))
            yield part
            waiting.extend([getattr(part, name) for name in names])


@cache
def _fields_of(kind: type) -> tuple[str, ...]:
    """The names of a dataclass's fields that may hold parts of the tree, last first."""
    names = [field.name for field in fields(kind)] if is_dataclass(kind) else []
    return tuple(name for name in reversed(names) if name not in ("start", "end"))
