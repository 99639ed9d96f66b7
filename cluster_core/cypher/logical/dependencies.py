"""Dependency analysis: decides which writes may run for many rows at once.

Cypher defines ``MERGE``, ``FOREACH`` and ``CALL { … }`` row by row: a row sees what earlier rows
wrote. Running a subquery clause by clause instead, each clause for all rows in their order, only
exchanges steps of *different* clauses. The result is the same if those commute, which holds if no
clause writes what another reads or writes. A :class:`Footprint` over-approximates both.

A subquery that aggregates, sorts or limits runs row by row. The same analysis tells whether the
items of one ``SET`` or ``MERGE`` may run from columns (``runtime/operators/column_writes.py``).
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Final, Literal, TypeAlias, assert_never

from cluster_core.cypher.binder import bound_tree
from cluster_core.cypher.binder.bound_tree import Clause, Independence, Nested, NewNode
from cluster_core.cypher.binder.expressions import is_random, slots_of
from cluster_core.cypher.binder.scopes import StatementInfo
from cluster_core.cypher.binder.type_inference import kind
from cluster_core.cypher.functions import FUNCTIONS
from cluster_core.cypher.logical.analysis import expressions_of, nested_in, operators_of
from cluster_core.cypher.logical.assumptions import Assumptions
from cluster_core.cypher.logical.operators import Deduplicate, Frozen
from cluster_core.cypher.parser import expressions as tree
from cluster_core.cypher.parser.clauses import Change, SetLabels, SetProperties, SetProperty
from cluster_core.cypher.parser.expressions import Expression, Slot
from cluster_core.cypher.semantics.type_specs import simple
from cluster_core.cypher.values import Kind

__all__ = ["EVERYTHING", "Aspect", "Dependencies", "Footprint"]

Aspect: TypeAlias = Literal["node property", "relationship property", "label", "type", "existence"]
_Resource: TypeAlias = tuple[Aspect, str | None]
"""None stands for every name. A "type" is the set of the relationships of that type."""

_PROPERTIES: Final[frozenset[_Resource]] = frozenset(
    (("node property", None), ("relationship property", None))
)
_CONTENT: Final[frozenset[_Resource]] = frozenset((*_PROPERTIES, ("label", None)))
_EXISTENCE: Final[_Resource] = ("existence", None)
"""Only ``DELETE`` writes it."""
EVERYTHING: Final[frozenset[_Resource]] = frozenset((*_CONTENT, _EXISTENCE, ("type", None)))
_IGNORING_CONTENT: Final = frozenset(
    ("coalesce", "collect", "count", "elementid", "endnode", "head", "id", "last", "length")
) | {"nodes", "range", "relationships", "reverse", "size", "startnode", "tail", "type"}
_WITH_ELEMENTS: Final = Kind.ELEMENT | Kind.PATH | Kind.LIST | Kind.MAP
_CLAUSES_MAX: Final = 200
"""A longer subquery runs row by row, which keeps the analysis short."""


@dataclass(slots=True)
class Footprint:
    reads: set[_Resource] = field(default_factory=set)
    writes: set[_Resource] = field(default_factory=set)
    sought: set[frozenset[str]] = field(default_factory=set)
    """The labels of each node that is matched."""
    created: set[frozenset[str]] = field(default_factory=set)
    """The labels of each node that is created."""
    is_serial: bool = False
    """The clause must get the rows of one input row at a time."""
    map_keys: set[_Resource] = field(default_factory=set, compare=False)
    """The keys that are read from untyped values, which Neo4j counts as reads of properties."""
    sets_untyped: bool = field(default=False, compare=False)
    """``FOREACH`` sets a property of an untyped item, which Neo4j counts as a write of all."""

    def add(self, *others: Footprint) -> Footprint:
        for other in others:
            self.reads |= other.reads
            self.writes |= other.writes
            self.map_keys |= other.map_keys
            self.sets_untyped |= other.sets_untyped
            self.sought |= other.sought
            self.created |= other.created
            self.is_serial |= other.is_serial
        return self

    @property
    def deletes(self) -> bool:
        return _EXISTENCE in self.writes

    def affects(self, other: Footprint) -> bool:
        return self.is_seen_by(other) or _overlap(self.writes, other.writes)

    def is_seen_by(self, other: Footprint) -> bool:
        """Return True if ``other`` may read what this writes."""
        return _overlap(self.writes, other.reads) or any(
            sought <= created for sought in other.sought for created in self.created
        )

    def seems_seen_by(self, other: Footprint) -> bool:
        """Like :meth:`is_seen_by`, as Neo4j decides it."""
        writes = self.writes | _PROPERTIES if self.sets_untyped else self.writes
        return self.is_seen_by(other) or _overlap(writes, other.reads | other.map_keys)

    def overwrites(self, other: Footprint) -> bool:
        """Return True if both may write the same property or label of an element."""
        return _overlap(self.writes, {it for it in other.writes if it[0] != "type"})


def _overlap(some: set[_Resource], others: set[_Resource]) -> bool:
    fewer, more = sorted((some, others), key=len)
    return any(
        any(aspect == other for other, _ in more)
        if name is None
        else (aspect, name) in more or (aspect, None) in more
        for aspect, name in fewer
    )


class Dependencies:
    """The analysis of one statement.

    ``for_write_order``, a value from a parameter is an element only where the statement sets it.
    A read that is merely possible would separate writes in dynamic Cypher, and nowhere else.
    """

    def __init__(
        self,
        query: bound_tree.Query,
        info: StatementInfo,
        known: Assumptions | None = None,
        *,
        for_write_order: bool = False,
    ) -> None:
        self._info, self._kinds, self._known = info, info.kinds, known
        self._has_element_parameters = info.has_element_parameters and not for_write_order
        self._is_for_write_order = for_write_order
        self._is_data: dict[int, bool] = {}
        """True for a slot that cannot contain an element, such as an item of a parameter."""
        self._unwound: set[int] = set()
        """Neo4j knows no type for these, since it turns a literal list into a parameter."""
        self._map_lists: set[int] = set()
        self._known_maps: set[int] = set()
        """The unwound items of collected maps, whose type Neo4j does know."""
        self._untyped_lists: set[int] = set()
        self._untyped_items: set[int] = set()
        """The variables of ``FOREACH`` over such lists."""
        self._copies: set[int] = set()
        if query.writes:
            self._trace(operators_of(query))

    def add_copy(self, slot: int) -> None:
        """Declare a new slot of ``Frozen`` values, whose properties no write changes."""
        self._copies.add(slot)
        self._is_data[slot] = True

    def commute(self, clauses: Sequence[Clause]) -> bool:
        """Return True if each clause may run for all rows before the next one starts."""
        return len(clauses) <= _CLAUSES_MAX and _commute(map(self.of_clause, clauses))

    def is_batchable(self, query: bound_tree.Query) -> bool:
        """Like :meth:`commute`, for a subquery."""
        deduplicates = len(query.branches) > 1 and query.distinct and query.columns
        return not deduplicates and (self.commute(operators_of(query)) or self._only_deletes(query))

    def _only_deletes(self, query: bound_tree.Query) -> bool:
        """Recognize ``MATCH (n {…}) DELETE n``, where deleting a node again changes nothing."""
        match [it for it in operators_of(query) if self.of_clause(it) != Footprint()]:
            case [bound_tree.Match(graph), bound_tree.Delete([Slot(slot)])] if not query.columns:
                others = set().union(*map(slots_of, graph.conditions)) - {slot}
                is_alone = graph.nodes == [slot] and not graph.links
                is_local = all(map(self._is_data.get, others))
                return is_alone and is_local and not self._of_graph(graph).is_serial
        return False

    def has_stable_list(self, foreach: bound_tree.Foreach) -> bool:
        """Return True if the lists of all rows may be evaluated before the first write."""
        return _commute([self.of_values([foreach.source]), self._of_clauses(foreach.clauses)])

    def has_independent_items(self, foreach: bound_tree.Foreach) -> bool:
        """Return True if each clause of ``foreach`` may run for all items at once.

        A lone clause keeps the order of its rows, but these two evaluate all of them first.
        """
        match foreach.clauses:
            case [bound_tree.Create() | bound_tree.Delete() as clause]:
                return not self.of_values(expressions_of(clause)).is_serial
        return len(foreach.clauses) == 1 or self.commute(foreach.clauses)

    def reads_graph(self, value: Expression | None) -> bool:
        """Return False only if no write can change the result of ``value``."""
        return self.of_values([value]) != Footprint()

    def is_stable(self, argument: Expression, wanted: Kind) -> bool:
        """Return True if no write can change an argument, or the map that an element becomes."""
        may_convert = wanted & Kind.MAP and self._has_elements(argument)
        return not (may_convert or self.reads_graph(argument))

    def independence(self, changes: Sequence[Change]) -> Independence | None:
        """Return the condition under which each change may run for all rows at once."""
        if len(changes) > _CLAUSES_MAX or not all(isinstance(it.subject, Slot) for it in changes):
            return None
        whole, overwrites = Footprint(), False
        for footprint in map(self._of_change, changes):
            overwrites |= whole.overwrites(footprint)
            whole.add(footprint)
        if not (overwrites or whole.is_seen_by(whole)):
            return "always"
        has_one_subject = all(it.subject == changes[0].subject for it in changes)
        is_local = has_one_subject and not whole.is_seen_by(self._beyond_subject(changes))
        return "if the subjects differ" if is_local else None

    def may_create_first(self, merge: bound_tree.Merge) -> bool:
        """Return True if a keyed ``MERGE`` may create the elements of all rows before it sets."""
        changes, create = [*merge.on_create, *merge.on_match], merge.create
        if len(create.elements) > 1 or create.paths:
            return False
        if any(it.subject != Slot(create.elements[0].slot) for it in changes):
            return False
        sets = Footprint().add(*map(self._of_change, changes))
        if sets.is_seen_by(self._of_graph(merge.graph)):
            return False
        return not sets.add(self._of_write(create)).is_seen_by(self._beyond_subject(changes))

    def _beyond_subject(self, changes: Iterable[Change]) -> Footprint:
        """Return the footprint of ``changes`` without their reads of their subject's properties."""

        def blanked(subject: Expression, part: Expression) -> Expression:
            if isinstance(part, tree.Property) and part.subject == subject:
                return tree.Constant(None)
            return part.rebuilt(partial(blanked, subject))

        found = Footprint()
        for change in changes:
            if not isinstance(change, SetLabels) and change.value is not None:
                found.add(
                    self._of_change(replace(change, value=blanked(change.subject, change.value)))
                )
            else:
                found.add(self._of_change(change))
        return found

    def is_keyed(self, merge: bound_tree.Merge) -> bool:
        """Return True if only rows with equal values and ends affect each other.

        The exception is a change to those values in a merged element, which the operator detects.
        """
        elements, links = merge.create.elements, merge.graph.links
        if len(links) > 1 or (len(elements) == 3 and links[0].direction == "both"):
            return False  # what one row creates could match another in a different position
        if any(it.dynamic for it in elements):
            return False  # a row with fewer labels matches what another one has created
        maps = [it.properties for it in elements if it.properties is not None]
        if any(slots_of(it) & merge.graph.declares for it in maps):
            return False  # the key is not known before the earlier elements exist
        for it in maps:
            if not isinstance(it, tree.MapOf) or len({*it.keys}) < len(it.keys) or is_random(it):
                return False
        values, pattern = self.of_values(maps), self._of_graph(merge.graph)
        merged = [Slot(it.slot) for it in elements]
        for change in (*merge.on_create, *merge.on_match):
            footprint = self._of_change(change)
            is_detected = change.subject in merged and not isinstance(change, SetLabels)
            if footprint.affects(values if is_detected else pattern):
                return False
        return not values.is_serial

    # Slots without elements

    def _trace(self, clauses: Iterable[Clause]) -> None:
        for clause in clauses:
            match clause:
                case bound_tree.Unwind():
                    is_map = self._is_for_write_order and self._is_map_list(clause.source)
                    (self._known_maps if is_map else self._unwound).add(clause.slot)
                    self._assign(clause.slot, clause.source)
                case bound_tree.LoadCsv():
                    for slot in (clause.slot, clause.number_slot, clause.path_slot):
                        self._is_data[slot] = True
                case bound_tree.CallProcedure(procedure) if procedure.reads_files:
                    self._is_data.update((slot, True) for slot, _ in clause.yields)
                case bound_tree.Foreach():
                    self._assign(clause.slot, clause.source)
                    if self._is_untyped_list(clause.source):
                        self._untyped_items.add(clause.slot)
                    self._trace(clause.clauses)
                case bound_tree.Projection():
                    for slot, value in (*clause.values, *clause.aggregates, *clause.results):
                        self._assign(slot, value)
                        self._classify_list(slot, value)
                case bound_tree.CallSubquery():
                    self._trace(operators_of(clause.query))
                case bound_tree.Update(changes):
                    for change in changes:
                        if isinstance(change.subject, Slot):
                            self._is_data[change.subject.index] = False

    def _assign(self, slot: int, value: Expression) -> None:
        """A column of a ``UNION`` is assigned in each branch."""
        self._is_data[slot] = self._is_data.get(slot, True) and not self._has_elements(value)

    def _has_elements(self, value: Expression) -> bool:
        match value:
            case Slot(slot):
                return not self._is_data.get(slot)
            case tree.Parameter():
                return self._has_element_parameters
            case tree.Property(Slot(slot)) if self._kinds[slot] in (Kind.NODE, Kind.RELATIONSHIP):
                return False
            case tree.Call(name) if name in FUNCTIONS:
                gives_data = (
                    name in ("keys", "labels") or not FUNCTIONS[name].gives & _WITH_ELEMENTS
                )
                return not gives_data and self._gets_elements(value)
            case tree.Call():
                pass
            case _ if not kind(value, self._info) & _WITH_ELEMENTS:
                return False
        return isinstance(value, Nested) or any(map(self._has_elements, value.parts()))

    def _gets_elements(self, call: tree.Call) -> bool:
        function = FUNCTIONS.get(call.name)
        return any(
            (function is None or function.kind_at(index) & _WITH_ELEMENTS)
            and self._has_elements(argument)
            for index, argument in enumerate(call.arguments)
        )

    # Footprints

    def _of_clauses(self, clauses: Iterable[Clause]) -> Footprint:
        return Footprint().add(*map(self.of_clause, clauses))

    def of_clause(self, clause: Clause) -> Footprint:
        match clause:
            case bound_tree.Match():
                return self._of_graph(clause.graph)
            case bound_tree.Update():  # it orders its rows itself, whatever its subqueries read
                return replace(self._of_write(clause), is_serial=False)
            case (
                bound_tree.Unwind()
                | bound_tree.Filter()
                | bound_tree.Projection(
                    aggregates=[], distinct=False, order=[], skip=None, limit=None
                )
            ):
                nested = nested_in(values := expressions_of(clause))
                has_lists = any(it.kind not in ("COUNT", "EXISTS") for it in nested)  # of any size
                return replace(self.of_values(values), is_serial=has_lists)
            case bound_tree.Foreach():
                return self.of_values([clause.source]).add(self._of_clauses(clause.clauses))
            case bound_tree.CallSubquery(query) if query.writes:
                return self._of_clauses(operators_of(query))
            case bound_tree.CallSubquery(query):
                return Footprint(is_serial=True).add(self._of_clauses(operators_of(query)))
            case bound_tree.Projection() | bound_tree.LoadCsv() | Deduplicate():
                return Footprint(is_serial=True).add(self.of_values(expressions_of(clause)))
            case bound_tree.CallProcedure(procedure) if not procedure.writes:
                reads = set() if procedure.reads_files else set(EVERYTHING)
                return Footprint(reads, sought={frozenset()} if reads else set(), is_serial=True)
            case (
                bound_tree.Create()
                | bound_tree.Merge()
                | bound_tree.Delete()
                | bound_tree.CallProcedure()
            ):
                return self._of_write(clause)
            case _:
                assert_never(clause)

    def _of_write(self, clause: bound_tree.Write | bound_tree.CallProcedure) -> Footprint:
        match clause:
            case bound_tree.Create(elements):
                found = self.of_values(it.properties for it in elements)
                found.created = {frozenset(it.labels) for it in elements if isinstance(it, NewNode)}
                found.writes = {("type", it.type) for it in elements if not isinstance(it, NewNode)}
                for it in elements:
                    if it.dynamic:
                        found.add(self.of_values(it.dynamic))
                        found.writes.add(("label" if isinstance(it, NewNode) else "type", None))
                return found
            case bound_tree.Update(changes):
                return Footprint().add(*map(self._of_change, changes))
            case bound_tree.Merge(graph, create, on_create, on_match):
                actions = map(self._of_change, on_create + on_match)
                return self._of_write(create).add(*actions, self._of_graph(graph))
            case bound_tree.Delete(targets) if all(isinstance(it, Slot) for it in targets):
                return Footprint(writes=set(EVERYTHING))
            case bound_tree.Delete() | bound_tree.CallProcedure():
                return Footprint(set(EVERYTHING), set(EVERYTHING), is_serial=True)
            case _:
                assert_never(clause)

    def _of_graph(self, graph: bound_tree.Graph) -> Footprint:
        found = self.of_values(graph.conditions + graph.link_conditions)
        labels: dict[int, set[str]] = {it: set() for it in graph.nodes if it in graph.declares}
        for condition in graph.conditions:
            match condition:
                case tree.HasLabels(Slot(slot), wanted) if slot in labels:
                    labels[slot].update(wanted.names("all") or ())
        found.sought = set(map(frozenset, labels.values()))
        found.reads |= {("type", name) for link in graph.links for name in link.types or (None,)}
        found.reads.add(_EXISTENCE)
        return found

    def _of_change(self, change: Change) -> Footprint:
        match change:
            case SetLabels(subject, labels, _, dynamic):
                found = self.of_values([subject, *dynamic])
                found.writes = {("label", None)} if dynamic else {("label", it) for it in labels}
            case SetProperty(subject, key, value):
                found = self.of_values([subject, key, value])
                found.writes = self._of_element(subject, _name_in(key))
                found.sets_untyped = (
                    isinstance(subject, Slot) and subject.index in self._untyped_items
                )
            case SetProperties(subject, tree.MapOf(keys) as value, replace=False):
                found = self.of_values([subject, value])
                found.writes = set().union(*(self._of_element(subject, key) for key in keys))
            case SetProperties(subject, value):
                found = self.of_values([subject, value])
                found.reads |= self._properties(value, None)
                found.writes = self._of_element(subject, None)
        return found

    def of_values(self, values: Iterable[Expression | None]) -> Footprint:
        found = Footprint()
        for part in (part for value in values if value is not None for part in value.walk()):
            if isinstance(part, Nested):
                found.add(self._of_nested(part))
            found.reads |= self._read_by(part)
            if (lookup := self._lookup(part)) and self._seems_property(*lookup):
                key = lookup[1]
                found.map_keys |= {("node property", key), ("relationship property", key)}
        return found

    def _of_nested(self, nested: Nested) -> Footprint:
        """A plugin's function reads the graph only through the elements among its arguments."""
        call = nested.plugin_call
        if call is not None and not any(map(self._has_elements, call.arguments)):
            return self.of_values(call.arguments)
        return Footprint(is_serial=True).add(self._of_clauses(operators_of(nested.query)))

    def _lookup(self, part: Expression) -> tuple[Expression, str | None] | None:
        """Return the subject and the key if ``part`` may read a property, and not a list's item."""
        match part:
            case tree.Property(Slot(slot)) if slot in self._known_maps:
                return None
            case tree.Property(subject, key):
                return subject, key
            case tree.Subscript(subject, index) if kind(subject, self._info) is not Kind.LIST:
                return (subject, _name_in(index)) if kind(index, self._info) & Kind.STRING else None
        return None

    def _seems_property(self, subject: Expression, key: str | None) -> bool:
        """With a computed key, a function's result is more likely to be a list."""
        if key is None and isinstance(subject, tree.Parameter) and self._known is not None:
            return self._known.truth(tree.IsTyped(subject, simple("MAP").not_null())) is True
        if isinstance(subject, Slot):
            is_untyped = self._kinds[subject.index] is Kind.ANY or subject.index in self._unwound
            return is_untyped and subject.index not in self._copies
        if isinstance(subject, tree.Property | tree.Subscript):
            return True
        return key is not None and kind(subject, self._info) is Kind.ANY

    def _classify_list(self, slot: int, value: Expression) -> None:
        if self._is_untyped_list(value):
            self._untyped_lists.add(slot)
        if self._is_map_list(value):
            self._map_lists.add(slot)

    def _is_untyped_list(self, value: Expression) -> bool:
        """Return True if Neo4j cannot tell that the items of a list are elements."""
        match value:
            case Slot(slot):
                return slot in self._untyped_lists
            case tree.ListOf(items):
                return not items or any(map(self._is_untyped_list, items))
            case tree.Case(_, _, results, otherwise):
                return any(map(self._is_untyped_list, filter(None, (*results, otherwise))))
            case tree.Comprehension(variable, source, _, result):
                items_from = source if result is None or result == variable else result
                return self._is_untyped_list(items_from)
            case tree.Slice(source):
                return self._is_untyped_list(source)
            case tree.Binary("+") | tree.Call("reverse" | "tail" | "coalesce"):
                return any(map(self._is_untyped_list, value.parts()))
        return isinstance(value, Nested | tree.Property | tree.Parameter)

    def _is_map_list(self, value: Expression) -> bool:
        match value:
            case Slot(slot):
                return slot in self._map_lists
            case tree.Call("collect", [item]):
                return kind(item, self._info) is Kind.MAP
        return False

    def _read_by(self, part: Expression) -> set[_Resource]:
        if lookup := self._lookup(part):
            return self._properties(*lookup)
        match part:
            case tree.MapProjection(subject, True) | tree.Call("keys" | "properties", [subject]):
                return self._properties(subject, None)
            case Frozen(subject):
                found = self._properties(subject, None)
                return found | {("label", None)} if ("node property", None) in found else found
            case tree.HasLabels(_, labels):
                return {("label", name) for name in _labels_in(labels)}
            case tree.HasDynamicLabels() | tree.Call("labels"):
                return {("label", None)}
            case tree.Call(name) if self._gets_elements(part):
                if name == "tostring":
                    return {("label", None)}
                return {_EXISTENCE} if name in _IGNORING_CONTENT else set(_CONTENT)
        return set()

    def _properties(self, subject: Expression, name: str | None) -> set[_Resource]:
        return self._of_element(subject, name) if self._has_elements(subject) else set()

    def _of_element(self, subject: Expression, name: str | None) -> set[_Resource]:
        known = self._kinds[subject.index] if isinstance(subject, Slot) else Kind.ANY
        found: set[_Resource] = set()
        if known is not Kind.RELATIONSHIP:
            found.add(("node property", name))
        if known is not Kind.NODE:
            found.add(("relationship property", name))
        return found


def _commute(footprints: Iterable[Footprint]) -> bool:
    earlier = Footprint()
    for one in footprints:
        if one.is_serial or one.affects(earlier) or earlier.affects(one):
            return False
        earlier.add(one)
    return True


def _labels_in(labels: tree.Labels | str) -> set[str | None]:
    """Return the labels that an expression tests. ``%`` has no terms, and tests all."""
    if isinstance(labels, str):
        return {labels}
    return set[str | None]().union(*map(_labels_in, labels.terms)) or {None}


def _name_in(key: Expression) -> str | None:
    return key.value if isinstance(key, tree.Constant) and isinstance(key.value, str) else None
