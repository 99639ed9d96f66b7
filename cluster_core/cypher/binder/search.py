"""Binding of ``MATCH … SEARCH``: a call of the index's procedure, and the pattern from its hits."""

from cluster_core.cypher.binder import bound_tree
from cluster_core.cypher.binder.calls import bind_call
from cluster_core.cypher.binder.composition import united
from cluster_core.cypher.binder.hints import bind_hints
from cluster_core.cypher.binder.patterns import bind_graph
from cluster_core.cypher.binder.projections import bind_row_count
from cluster_core.cypher.binder.scopes import Scope
from cluster_core.cypher.errors import syntax_error
from cluster_core.cypher.parser import clauses as tree
from cluster_core.cypher.parser.expressions import Binary, Constant, PathPattern, Slot, Variable
from cluster_core.cypher.parser.walking import walk_syntax
from cluster_core.cypher.procedures.search import SEARCH_PROCEDURES
from cluster_core.cypher.store import Of

__all__ = ["bind_search"]


def bind_search(match: tree.Match, search: tree.Search, scope: Scope) -> list[bound_tree.Clause]:
    """Bind the clause, and add its variables to ``scope``."""
    inner = scope.inner()
    call = _call(search, _searched(search.element, match.patterns), inner)
    graph = bind_graph(match.patterns, match.where, inner)
    bind_hints(match.hints, graph, inner)
    clauses: list[bound_tree.Clause] = [call, bound_tree.Match(graph)]
    if not match.optional:
        scope.own |= inner.own
        return clauses
    query = united([(clauses, inner.own)], tree.Query([[match]]), scope.info, writes=False)
    scope.own |= query.columns
    return [bound_tree.CallSubquery(query, True, None)]


def _searched(element: Variable, patterns: list[PathPattern]) -> Of:
    if any(node.variable == element for pattern in patterns for node in pattern.nodes):
        return "nodes"
    if any(link.variable == element for pattern in patterns for link in pattern.relationships):
        return "edges"
    message = f"`{element.name}` is not a node or a relationship of this MATCH"
    raise syntax_error("UndefinedVariable", message, element.start)


def _call(search: tree.Search, of: Of, scope: Scope) -> bound_tree.CallProcedure:
    """If the element is bound already, the call keeps only the hit that equals it."""
    procedure, is_bound = SEARCH_PROCEDURES[of], scope.find(search.element.name) is not None
    if search.element in walk_syntax([search.vector, search.filter]):
        message = f"the vector and the compared values of SEARCH cannot use `{search.element.name}`"
        raise syntax_error("UnsupportedFeature", message, search.start)
    bind_row_count(search.limit, scope, "LIMIT")
    arguments = [Constant(search.index), search.limit, search.vector, search.filter]
    yields = [] if is_bound else [("element", search.element)]
    yields += [("score", search.score)] if search.score else []
    call = tree.CallProcedure(procedure.name, arguments, yields, None, start=search.start)
    bound = bind_call(call, scope, alone=False, procedure=procedure)
    if is_bound:
        hit = scope.info.slot(procedure.gives["element"])
        bound.yields.append((hit, 0))
        bound.where = Binary("=", Slot(hit), scope.use(search.element))
    return bound
