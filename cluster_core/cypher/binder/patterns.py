"""Binding of patterns: query graphs for matching, and lists of new elements for creation."""

from typing import Final

from cluster_core.cypher.binder.bound_tree import (
    Create,
    Graph,
    Link,
    NamedPath,
    NewNode,
    NewRelationship,
)
from cluster_core.cypher.binder.expressions import (
    bind,
    bind_condition,
    conjuncts,
    is_random,
    slots_of,
)
from cluster_core.cypher.binder.labels import bind_label_values, label_conditions
from cluster_core.cypher.binder.path_modes import is_acyclic, with_quantified_patterns
from cluster_core.cypher.binder.repetitions import declare_groups, inner_scope, set_body
from cluster_core.cypher.binder.scopes import Scope
from cluster_core.cypher.errors import syntax_error
from cluster_core.cypher.notifications import Mistake
from cluster_core.cypher.parser import expressions
from cluster_core.cypher.parser.expressions import (
    ElementPattern,
    Expression,
    NodePattern,
    PathPattern,
    QuantifiedPattern,
    RelationshipPattern,
    Slot,
)
from cluster_core.cypher.values import Kind

__all__ = ["PATTERN_NODES_MAX", "bind_creation", "bind_graph", "bind_merge"]

PATTERN_NODES_MAX: Final = 100
"""Node patterns in one matching clause. A statement may have five clauses of this size."""
_PAIRS_MAX: Final = 5 * PATTERN_NODES_MAX**2


def bind_graph(patterns: list[PathPattern], where: Expression | None, scope: Scope) -> Graph:
    """Build the query graph of ``patterns``, and add its new variables to ``scope``."""
    return _GraphBinder(scope).bind(patterns, where)


class _GraphBinder:
    def __init__(self, scope: Scope, *, is_merge: bool = False) -> None:
        self.scope = scope
        self.is_merge = is_merge
        self.info = scope.info
        self.graph = Graph()
        self.elements: list[tuple[ElementPattern, int, Link | None]] = []
        self.relationship_names: set[str] = set()
        self.repetitions: list[tuple[PathPattern, Link, list[int]]] = []
        """The body of each quantified path pattern, with its link and its group variables."""

    def bind(self, patterns: list[PathPattern], where: Expression | None) -> Graph:
        nodes = sum(len(pattern.nodes) for pattern in patterns)
        self.info.graphs += 1
        self.info.pairs += nodes**2
        if nodes > PATTERN_NODES_MAX or self.info.pairs > _PAIRS_MAX:
            message = f"pattern too large: match at most {PATTERN_NODES_MAX} nodes at a time"
            raise syntax_error("PatternTooLarge", message, patterns[0].start)
        first = len(self.info.names)
        for pattern in patterns:
            self._path(with_quantified_patterns(pattern), is_alone=len(patterns) == 1)
        graph = self.graph
        graph.declares = set(range(first, len(self.info.names)))
        # Predicates are bound last, because a property may refer to a later element.
        for element, slot, link in self.elements:
            self._conditions(element, slot, link)
        for pattern in patterns:
            if pattern.where is not None:
                graph.conditions += conjuncts(bind_condition(pattern.where, self.scope))
        filters = [] if where is None else conjuncts(bind_condition(where, self.scope))
        steering = graph.conditions + (filters if graph.selector is None else [])
        for body, link, groups in self.repetitions:
            inner = _GraphBinder(inner_scope(body, self.scope)).bind([body], None)
            set_body(link, inner, groups, steering)
        if patterns[0].where is None:
            self._place_selector()
        graph.conditions += filters
        graph.post_filters = _post_filters(graph, filters)
        for condition in graph.conditions:
            is_disjunction = _operator_of(condition) == "OR"
            for part in condition.walk() if is_disjunction else (condition,):
                if isinstance(part, expressions.HasLabels):
                    alternatives = part.labels.names("any") or ()
                    self.info.labels.update(part.labels.names("all") or alternatives)
                    is_disjunction |= len(alternatives) > 1
            self.info.has_choices |= is_disjunction
        self.info.has_choices |= self.info.graphs > 1 or not _has_one_access_path(graph)
        return graph

    def _path(self, pattern: PathPattern, *, is_alone: bool) -> None:
        if pattern.shortest and not _has_one_relationship(pattern):
            message = "a shortest path needs exactly two nodes: shortestPath((a)-[*]-(b))"
            raise syntax_error("InvalidRelationshipPattern", message, pattern.start)
        selector, shortest = pattern.selector, pattern.shortest
        if selector is not None and isinstance(selector.count, str):
            self.info.parameters.setdefault(selector.count, pattern.start)
        if selector is not None and _is_one_shortest_link(pattern, is_alone=is_alone):
            shortest = "all" if selector.groups else "one"
        elif selector is not None and selector.count is not None and pattern.relationships:
            if not is_alone:
                message = "a pattern with this path selector needs a MATCH clause of its own"
                raise syntax_error("UnexpectedSyntax", message, pattern.start)
            self.graph.selector = selector
            for end in (pattern.nodes[0], pattern.nodes[-1]):
                if end.variable is not None:
                    _slot_of(end, Kind.NODE, self.scope)
        first = left = self._node(pattern.nodes[0])
        links = []
        for relationship, node in zip(pattern.relationships, pattern.nodes[1:], strict=True):
            if pattern.shortest and relationship.length is None:
                relationship.length = (1, 1)
            if isinstance(relationship, QuantifiedPattern):
                link = self._repetition(relationship, left)
            else:
                link = self._link(relationship, left, may_repeat=pattern.mode == "walk")
            link.mode = pattern.mode
            link.right = left = self._node(node, is_inside=node is not pattern.nodes[-1])
            link.shortest, link.selector = shortest, bool(shortest and selector)
            links.append(link.slot)
        for variable in (pattern.variable, pattern.inner_variable):
            if variable is not None:
                slot = self.scope.declare(variable, Kind.PATH)
                self.graph.paths.append(NamedPath(slot, first, links))
        if pattern.mode == "acyclic":
            self.info.uses.append(slot := self.info.slot(Kind.PATH))
            self.graph.paths.append(NamedPath(slot, first, links))
            self.graph.conditions.append(is_acyclic(Slot(slot), pattern))

    def _repetition(self, pattern: QuantifiedPattern, left: int) -> Link:
        link = Link(left, left, left, "both", None, pattern.length, clause=self.info.graphs)
        groups = declare_groups(pattern.body, link, self.graph, self.scope)
        self.relationship_names.update(
            it.variable.name for it in pattern.body.relationships if it.variable
        )
        self.graph.links.append(link)
        self.repetitions.append((pattern.body, link, groups))
        return link

    def _place_selector(self) -> None:
        """Move the selector into a quantified path pattern that has become a plain link."""
        graph = self.graph
        if graph.selector is None or graph.selector.count != 1 or len(graph.links) > 1:
            return
        (link,) = graph.links
        if self.repetitions and link.body is None and link.length and link.length[0] <= 1:
            link.shortest, link.selector = "all" if graph.selector.groups else "one", True
            graph.selector = None

    def _inner_slot(self, element: ElementPattern, kind: Kind) -> int:
        """A selector binds everything between its ends, so a known variable becomes a condition."""
        variable = element.variable
        if self.graph.selector is None or not variable or self.scope.find(variable.name) is None:
            return _slot_of(element, kind, self.scope)
        known, slot = _slot_of(element, kind, self.scope), self.info.slot(kind)
        self.graph.conditions.append(expressions.Binary("=", Slot(slot), Slot(known)))
        return slot

    def _node(self, node: NodePattern, *, is_inside: bool = False) -> int:
        slot = (
            self._inner_slot(node, Kind.NODE)
            if is_inside
            else _slot_of(node, Kind.NODE, self.scope)
        )
        if slot not in self.graph.nodes:
            self.graph.nodes.append(slot)
        self.elements.append((node, slot, None))
        return slot

    def _link(self, relationship: RelationshipPattern, left: int, *, may_repeat: bool) -> Link:
        slot = self._inner_slot(
            relationship, Kind.LIST if relationship.length else Kind.RELATIONSHIP
        )
        if variable := relationship.variable:
            if variable.name in self.relationship_names:
                if not may_repeat:
                    self._note_repeated(relationship, variable)
                known, slot = slot, self.info.slot(Kind.RELATIONSHIP)
                self.info.uses.append(slot)
                self.graph.conditions.append(expressions.Binary("=", Slot(slot), Slot(known)))
            self.relationship_names.add(variable.name)
        names = relationship.labels.names("any") if relationship.labels else None
        types = tuple(dict.fromkeys(names)) if names else None
        self.info.types.update(types or ())
        link = Link(slot, left, left, relationship.direction, types, relationship.length)
        link.clause = self.info.graphs
        self.graph.links.append(link)
        self.elements.append((relationship, slot, link))
        return link

    def _note_repeated(
        self, relationship: RelationshipPattern, variable: expressions.Variable
    ) -> None:
        """A pattern that needs one relationship twice has no match. openCypher refuses it, and
        so does ``MERGE``, which would create the pattern each time.
        """
        if self.is_merge or self.info.version == "5" or relationship.length is not None:
            message = f"`{variable.name}` is used twice, but a relationship matches only once"
            raise syntax_error("RelationshipUniquenessViolation", message, variable.start)
        self.info.mistakes.append(Mistake(variable.start, "repeated relationship", variable.name))

    def _conditions(self, element: ElementPattern, slot: int, link: Link | None) -> None:
        scope = self.scope
        if link is not None and link.length is not None:  # the name means each relationship here
            scope = scope.inner()
            slot = self.info.slot(Kind.RELATIONSHIP)
            if element.variable is not None:
                scope.own[element.variable.name] = slot
        conditions = _equalities(element, slot, scope)
        if element.labels is not None and (link is None or link.types is None):
            conditions[:0] = label_conditions(slot, element.labels, element.start, scope)
        if element.where is not None:
            conditions += conjuncts(bind_condition(element.where, scope))
        if link is not None and link.length is not None:
            link.each = [(slot, condition) for condition in conditions]
        else:
            self.graph.conditions += conditions


def _is_one_shortest_link(pattern: PathPattern, *, is_alone: bool) -> bool:
    """Return True if the selector is served like a shortest-path function.

    That search enumerates trails to reach a minimum length, but only it can join other patterns.
    """
    if pattern.selector is None or pattern.selector.count != 1 or pattern.where is not None:
        return False
    if not _has_one_relationship(pattern):
        return False
    least, _ = pattern.relationships[0].length or (1, 1)
    return least <= 1 or not is_alone


def _has_one_relationship(pattern: PathPattern) -> bool:
    return [type(it) for it in pattern.relationships] == [RelationshipPattern]


def _post_filters(graph: Graph, where: list[Expression]) -> list[Expression]:
    """Return the conditions that read a selected path. The others commute with the selection."""
    if graph.selector is not None:
        inside = graph.declares - {graph.links[0].left, graph.links[-1].right}
        return [it for it in where if inside & slots_of(it) or is_random(it)]
    selected = {link.slot for link in graph.links if link.selector}
    selected |= {path.slot for path in graph.paths if not selected.isdisjoint(path.links)}
    return [it for it in where if selected & slots_of(it)] if selected else []


def _has_one_access_path(graph: Graph) -> bool:
    """Return True for a single node or one hop from a CID: statistics cannot improve that plan."""
    if len(graph.nodes) == 1 and not graph.links:
        per_row = [it for it in graph.conditions if not slots_of(it) <= graph.declares]
        if per_row and any(_operator_of(it) == "IN" for it in graph.conditions):
            return False  # the list may complete the key of a unique index
        return all(_operator_of(it) == "=" for it in per_row)
    if len(graph.nodes) != 2 or len(graph.links) != 1:
        return False
    return any(
        isinstance(it, expressions.Binary)
        and it.operator == "="
        and isinstance(it.left, expressions.Call)
        and it.left.name in ("elementid", "id")
        and isinstance(it.right, expressions.Parameter | expressions.Constant)
        for it in graph.conditions
    )


def _operator_of(condition: Expression) -> str | None:
    if isinstance(condition, expressions.Binary | expressions.Connective):
        return condition.operator
    return None


def _slot_of(element: ElementPattern, kind: Kind, scope: Scope) -> int:
    variable = element.variable
    if variable is None or scope.find(variable.name) is None:
        return scope.declare(variable, kind)
    slot = scope.use(variable).index
    if not (found := scope.info.kinds[slot]) & kind:
        message = f"`{variable.name}` is {found}, and cannot be {kind} here"
        raise syntax_error("VariableTypeConflict", message, variable.start)
    return slot


def _equalities(element: ElementPattern, slot: int, scope: Scope) -> list[Expression]:
    properties = element.properties
    if properties is None:
        return []
    if not isinstance(properties, expressions.MapOf):
        message = "a parameter cannot be used as the property map here: write {name: $map.name}"
        raise syntax_error("InvalidParameterUse", message, properties.start)
    by_key: dict[str, Expression] = {  # as in any map, the last value of a key wins
        key: expressions.Binary(
            "=", expressions.Property(Slot(slot), key), bind(value, scope), start=value.start
        )
        for key, value in zip(properties.keys, properties.values, strict=True)
    }
    return [*by_key.values()]


def bind_creation(patterns: list[PathPattern], scope: Scope) -> Create:
    create = Create([], [])
    for pattern in patterns:
        _require_creatable(pattern, scope, merging=False)
        nodes = [_created_node(node, scope, create) for node in pattern.nodes]
        links = []
        for index, relationship in enumerate(pattern.relationships):
            new = _new_relationship(relationship, nodes[index : index + 2], scope)
            links.append(new.slot)
            create.elements.append(new)
        if pattern.variable is not None:
            slot = scope.declare(pattern.variable, Kind.PATH)
            create.paths.append(NamedPath(slot, nodes[0], links))
    return create


def bind_merge(pattern: PathPattern, scope: Scope) -> tuple[Graph, Create]:
    """Return the graph to match and the elements to create. Both bind the same slots."""
    _require_creatable(pattern, scope, merging=True)
    before = Scope(scope.info, scope.own, scope.outer)
    binder = _GraphBinder(scope, is_merge=True)
    graph = binder.bind([pattern], None)
    create = Create([], graph.paths)
    nodes: list[int] = []
    for node, slot, link in binder.elements:
        if link is None:
            if slot in graph.declares and slot not in nodes:
                create.elements.append(_new_node(node, before, slot))
                if node.variable is not None:  # later elements may read its properties
                    before.own[node.variable.name] = slot
            else:
                _refuse_if_described(node, scope)
            nodes.append(slot)
    for relationship, link in zip(pattern.relationships, graph.links, strict=True):
        ends = [link.left, link.right]
        create.elements.append(_new_relationship(relationship, ends, before, link.slot))
    return graph, create


def _require_creatable(pattern: PathPattern, scope: Scope, *, merging: bool) -> None:
    if not pattern.relationships and (variable := pattern.nodes[0].variable):
        scope.refuse_if_bound(variable)
    conditions = [it.where for it in (*pattern.nodes, *pattern.relationships) if it.where]
    is_plain = pattern.mode == "trail" and not (pattern.shortest or pattern.selector)
    if not is_plain or pattern.where or conditions:
        message = "WHERE, path selectors and path modes are not allowed in CREATE or MERGE"
        raise syntax_error("UnexpectedSyntax", message, pattern.start)
    for it in pattern.relationships:
        if it.variable is not None:
            scope.refuse_if_bound(it.variable)
        if it.length is not None:
            message = "a variable-length relationship cannot be created"
            raise syntax_error("CreatingVarLength", message, it.start)
        listed = None if it.labels is None else it.labels.listed()
        if listed is None or len(listed[0]) + len(listed[1]) != 1:
            message = "a new relationship needs exactly one type, as in -[:KNOWS]->"
            raise syntax_error("NoSingleRelationshipType", message, it.start)
        if it.direction == "both" and not merging:
            message = "a new relationship needs one direction: -[…]-> or <-[…]-"
            raise syntax_error("RequiresDirectedRelationship", message, it.start)


def _created_node(node: NodePattern, scope: Scope, create: Create) -> int:
    if node.variable is not None and scope.find(node.variable.name) is not None:
        _refuse_if_described(node, scope)
        return _slot_of(node, Kind.NODE, scope)
    create.elements.append(new := _new_node(node, scope))
    return new.slot


def _refuse_if_described(node: ElementPattern, scope: Scope) -> None:
    if node.variable is not None and (node.labels or node.properties):
        scope.refuse_if_bound(node.variable)


def _new_node(pattern: ElementPattern, scope: Scope, slot: int | None = None) -> NewNode:
    """Without a ``slot``, declare the variable, which its own properties cannot read."""
    properties, (labels, dynamic) = _properties(pattern, scope), _labels(pattern, scope)
    slot = scope.declare(pattern.variable, Kind.NODE) if slot is None else slot
    return NewNode(slot, labels, properties, dynamic)


def _new_relationship(
    pattern: RelationshipPattern, ends: list[int], scope: Scope, slot: int | None = None
) -> NewRelationship:
    properties, (types, dynamic) = _properties(pattern, scope), _labels(pattern, scope)
    slot = scope.declare(pattern.variable, Kind.RELATIONSHIP) if slot is None else slot
    source, target = reversed(ends) if pattern.direction == "in" else ends
    return NewRelationship(slot, types[0] if types else "", source, target, properties, dynamic)


def _labels(element: ElementPattern, scope: Scope) -> tuple[list[str], list[Expression]]:
    if element.labels is None:
        return [], []
    if (listed := element.labels.listed()) is None:
        message = "the labels of a new node must be listed, as in (:A:B)"
        raise syntax_error("UnexpectedSyntax", message, element.start)
    return listed[0], bind_label_values(listed[1], scope)


def _properties(element: ElementPattern, scope: Scope) -> Expression | None:
    return None if element.properties is None else bind(element.properties, scope)
