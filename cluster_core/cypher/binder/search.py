"""Binding of ``MATCH … SEARCH``: a call of the index's procedure, and the pattern from its hits.

The search considers only the elements that the pattern matches. It can list those, or test its hits
for being one (``procedures/best_matches.py``), so the pattern is bound for each of these uses::

    CALL SEARCH(…, COLLECT { MATCH pattern RETURN n }) YIELD n, score WHERE EXISTS { MATCH pattern }
    MATCH pattern

A condition on the score is left to the last clause. A lone node needs no second match.
"""

from dataclasses import replace
from typing import Final

from cluster_core.cypher.binder import bound_tree
from cluster_core.cypher.binder.bound_tree import Graph, Nested
from cluster_core.cypher.binder.calls import bind_call
from cluster_core.cypher.binder.composition import united
from cluster_core.cypher.binder.expressions import is_random, slots_of
from cluster_core.cypher.binder.hints import bind_hints
from cluster_core.cypher.binder.patterns import bind_graph
from cluster_core.cypher.binder.projections import bind_row_count
from cluster_core.cypher.binder.scopes import Scope
from cluster_core.cypher.errors import syntax_error
from cluster_core.cypher.parser import clauses as tree
from cluster_core.cypher.parser.expressions import (
    Connective,
    Constant,
    Expression,
    PathPattern,
    Slot,
    Variable,
)
from cluster_core.cypher.parser.walking import walk_syntax
from cluster_core.cypher.procedures.search import SEARCH_PROCEDURES
from cluster_core.cypher.store import Of

__all__ = ["bind_search"]

_DEPTH_MAX: Final = 2
"""Each level triples the size of the plan."""


def bind_search(match: tree.Match, search: tree.Search, scope: Scope) -> list[bound_tree.Clause]:
    """Bind the clause, and add its variables to ``scope``."""
    info, inner = scope.info, scope.inner()
    if info.search_depth == _DEPTH_MAX:
        message = f"at most {_DEPTH_MAX} clauses with SEARCH can be nested in each other"
        raise syntax_error("UnsupportedFeature", message, search.start)
    info.search_depth += 1
    clauses = _SearchBinder(match, search, inner).clauses()
    info.search_depth -= 1
    if not match.optional:
        scope.own |= inner.own
        return clauses
    query = united([(clauses, inner.own)], tree.Query([[match]]), info, writes=False)
    scope.own |= query.columns
    return [bound_tree.CallSubquery(query, True, None)]


class _SearchBinder:
    def __init__(self, match: tree.Match, search: tree.Search, scope: Scope) -> None:
        self._match, self._search, self._scope = match, search, scope
        self._call = _call(search, _searched(search.element, match.patterns), scope)
        self._score = {slot for slot, _ in self._call.yields}
        self._is_bound = scope.find(search.element.name) is not None
        first, *others = match.patterns
        self._is_lone_node = not (others or first.relationships or first.variable or self._is_bound)

    def clauses(self) -> list[bound_tree.Clause]:
        call, scope, element = self._call, self._scope, self._search.element
        before = Scope(scope.info, scope.own, scope.outer)
        if not self._is_bound:
            call.yields.insert(0, (scope.declare(element, call.procedure.gives["element"]), 0))
        if not (self._is_bound or self._is_lone_node):
            call.where = self._subquery("EXISTS", scope)
        graph = bind_graph(self._match.patterns, self._match.where, scope)
        bind_hints(self._match.hints, graph, scope)
        rest: list[bound_tree.Clause] = [bound_tree.Match(graph)]
        if self._is_lone_node:
            tests = [it for it in graph.conditions if not self._filters_afterwards(it)]
            later = [it for it in graph.conditions if self._filters_afterwards(it)]
            rest = [bound_tree.Filter(later)] if later else []
            if not tests:
                return [call, *rest]
            call.where = Connective("AND", tests) if len(tests) > 1 else tests[0]
        call.arguments.append(self._subquery("COLLECT", before))
        return [call, *rest]

    def _filters_afterwards(self, condition: Expression) -> bool:
        """A random condition must be evaluated only once for a match."""
        is_repeated = is_random(condition) and not self._is_lone_node
        return is_repeated or not self._score.isdisjoint(slots_of(condition))

    def _subquery(self, kind: str, outer: Scope) -> Nested:
        """Bind the pattern again, with variables of its own. ``COLLECT`` lists the element."""
        info, scope, search = outer.info, outer.inner(), self._search
        first_slot, first_use, mistakes = len(info.names), len(info.uses), len(info.mistakes)
        graph = self._before_search(bind_graph(self._match.patterns, self._match.where, scope))
        bind_hints(self._match.hints, graph, scope)
        del info.mistakes[mistakes:]  # the last binding reports them
        clauses, columns = list[bound_tree.Clause]([bound_tree.Match(graph)]), {}
        if kind == "COLLECT":
            element, name = scope.use(search.element), search.element.name
            columns[name] = info.slot(info.kinds[element.index], name)
            clauses.append(bound_tree.Projection([(columns[name], element)]))
        info.queries.append(query := bound_tree.Query([clauses], False, columns, False))
        outside = {slot for slot in info.uses[first_use:] if slot < first_slot} - self._score
        return Nested(kind, query, list(map(Slot, sorted(outside))))

    def _before_search(self, graph: Graph) -> Graph:
        if any(self._score & slots_of(it) for it in graph.link_conditions):
            message = "a repeated part of the pattern cannot use the score of its SEARCH"
            raise syntax_error("UnsupportedFeature", message, self._search.start)
        conditions = [it for it in graph.conditions if not self._filters_afterwards(it)]
        return replace(graph, conditions=conditions)


def _searched(element: Variable, patterns: list[PathPattern]) -> Of:
    for pattern in patterns:
        if pattern.selector is not None and pattern.selector.count is not None:
            message = "a MATCH with SEARCH cannot have the path selectors ANY and SHORTEST"
            raise syntax_error("UnsupportedFeature", message, pattern.start)
    if any(node.variable == element for pattern in patterns for node in pattern.nodes):
        return "nodes"
    if any(link.variable == element for pattern in patterns for link in pattern.relationships):
        return "edges"
    message = f"`{element.name}` is not a node or a relationship of this MATCH"
    raise syntax_error("UndefinedVariable", message, element.start)


def _call(search: tree.Search, of: Of, scope: Scope) -> bound_tree.CallProcedure:
    """Bind the call of the procedure, which so far yields only the score."""
    procedure = SEARCH_PROCEDURES[search.kind, of]
    if search.element in walk_syntax([search.query, search.options]):
        message = f"the query and the other values of SEARCH cannot use `{search.element.name}`"
        raise syntax_error("UnsupportedFeature", message, search.start)
    bind_row_count(search.limit, scope, "LIMIT")
    bind_row_count(search.skip, scope, "SKIP")
    arguments = [search.index, search.query, search.options, search.limit]
    arguments += [search.skip or Constant(0)] if search.kind == "fulltext" else []
    yields = [("score", search.score)] if search.score else []
    call = tree.CallProcedure(procedure.name, arguments, yields, None, start=search.start)
    return replace(bind_call(call, scope, alone=False, procedure=procedure), is_search=True)
