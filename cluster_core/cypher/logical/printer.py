"""Text form of a logical plan: one operator on each line, above its indented subqueries."""

from collections.abc import Iterable, Iterator

from cluster_core.cypher.binder.bound_tree import Assignment, CallProcedure, Graph
from cluster_core.cypher.binder.scopes import StatementInfo
from cluster_core.cypher.logical.analysis import expressions_of, nested_in
from cluster_core.cypher.logical.explain_text import ExplainFormatter
from cluster_core.cypher.logical.operators import (
    CallSubquery,
    Deduplicate,
    Filter,
    Match,
    Operator,
    Projection,
    Query,
    Unwind,
)
from cluster_core.cypher.parser.expressions import Binary, Call, Connective, Expression, Slot

__all__ = ["printed"]


def printed(query: Query, info: StatementInfo, text: str) -> str:
    return "\n".join(_Printer(text, info.names).lines(query, ""))


class _Printer(ExplainFormatter):
    def of(self, expression: Expression) -> str:
        """Show the operands that a rule may have replaced, instead of the source text."""
        is_reconstructed = isinstance(expression, Binary | Call | Connective) or nested_in(
            [expression]
        )
        return self._reconstructed(expression) if is_reconstructed else super().of(expression)

    def lines(self, query: Query, indent: str) -> Iterator[str]:
        for index, branch in enumerate(query.branches):
            if index:
                yield indent + ("Union" if query.distinct else "UnionAll")
            for operator in branch:
                yield indent + self._operator(operator)
                if isinstance(operator, CallSubquery):
                    yield from self.lines(operator.query, indent + "  ")
                for nested in nested_in(expressions_of(operator)):
                    on = "" if nested.join_node is None else f" on {self.name(nested.join_node)}"
                    yield f"{indent}  {nested.kind}{on}"
                    yield from self.lines(nested.query, indent + "    ")

    def _operator(self, operator: Operator) -> str:
        text = type(operator).__name__
        match operator:
            case Match(graph, optional):
                text = f"{'Optional' * optional}Match {self._graph(graph)}"
            case Filter(conditions):
                text += f" {self.all_of(conditions, ' AND ')}"
            case Projection():
                text = self._projection(operator)
            case Unwind(source, slot):
                text += f" {self._assigned([(slot, source)])}"
            case CallSubquery(_, optional):
                text = f"{'Optional' * optional}Apply"
            case Deduplicate(slots):
                text += f" {self._names_of(slots)}"
            case CallProcedure(procedure):
                text += f" {procedure.name}"
        return text

    def _graph(self, graph: Graph) -> str:
        linked = {end for link in graph.links for end in (link.left, link.right)}
        parts = [f"({self.name(node)})" for node in graph.nodes if node not in linked]
        parts += ("shortest " * bool(link.shortest) + self.link(link) for link in graph.links)
        conditions = self.all_of(graph.conditions + graph.link_conditions, " AND ")
        text = ", ".join(parts) + (conditions and f" WHERE {conditions}")
        for join in graph.semi_joins:
            text += f" | {'SemiJoin' if join.proves else 'Candidates'} {self._names_of(join.reads)}"
        return text if graph.live is None else f"{text} | Live {self._names_of(graph.live)}"

    def _names_of(self, slots: Iterable[int]) -> str:
        return ", ".join(map(self.name, sorted(slots))) or "nothing"

    def _projection(self, projection: Projection) -> str:
        name = (
            "Group" if projection.aggregates else "Distinct" if projection.distinct else "Project"
        )
        order = (self.of(key.expression) + " DESC" * key.descending for key in projection.order)
        parts = {
            name: self._assigned(projection.values),
            "Aggregate": self._assigned(projection.aggregates),
            "Compute": self._assigned(
                pair for pair in projection.results if pair[1] != Slot(pair[0])
            ),
            "Sort": ", ".join(order),
            "Ties": ", ".join(map(self.name, projection.ties)),
            "Skip": projection.skip and self.of(projection.skip),
            "Limit": projection.limit and self.of(projection.limit),
            "Number": projection.row_number is not None and self.name(projection.row_number),
        }
        return " | ".join(f"{word} {details}" for word, details in parts.items() if details) or name

    def _assigned(self, values: Iterable[Assignment]) -> str:
        pairs = ((self.of(value), self.name(slot)) for slot, value in values)
        return ", ".join(name if value == name else f"{value} AS {name}" for value, name in pairs)
