"""Lazy procedure calls: a row is read before the call for the next row changes the graph.

Neo4j's planner does not know what a procedure writes, and puts no ``Eager`` after it. A row thus
passes through the following clauses before the next call, up to a barrier that has another cause.
Those clauses are the call's *window*. In this one, the first row with a key sees ``new`` as true::

    UNWIND $keys AS key
    CALL apoc.merge.node(['Item'], {key: key}, {new: true}, {new: false}) YIELD node
    CREATE (:Entry {new: node.new})

Running a whole window row by row would be slow, so it has two parts:

1. The *loop* becomes a subquery. It has the call, and ends with a projection of what the rest
   reads from its elements, here ``node.new`` (``early_reads.py``).
2. The rest runs in batches. A clause joins the loop only if it may see the calls in another way:
   by a pattern, in a procedure, or in a property that it also writes.

A pattern after an ``UNWIND`` ends the loop instead, and so finds what all calls have written. There
Neo4j has a barrier or reads one row ahead, depending on its plan. A loader that unwinds the
references of each row must not lose those to later rows, so finding more is the safe side.

Labels, types and keys that the call gets as data could be any. If the loop is shorter without them,
the plan has both forms of the window, and chooses by the names in its rows.

This runs after ``row_positions.py``, so it changes no write group, and a loop never splits one.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from functools import partial
from inspect import isasyncgenfunction
from itertools import chain, dropwhile
from typing import Final, cast

from cluster_core.cypher.binder.bound_tree import (
    CallProcedure,
    CallSubquery,
    Clause,
    Create,
    Deduplicate,
    Delete,
    Filter,
    Foreach,
    LoadCsv,
    Match,
    Merge,
    NameTest,
    Projection,
    Query,
    Unwind,
    Update,
)
from cluster_core.cypher.binder.expressions import slots_of
from cluster_core.cypher.binder.scopes import StatementInfo
from cluster_core.cypher.logical.analysis import (
    DISTANCE_MAX,
    children,
    expressions_of,
    is_volatile,
    operators_of,
    parts_of,
    slots_bound,
    slots_read,
    writes,
)
from cluster_core.cypher.logical.dependencies import Dependencies, Footprint
from cluster_core.cypher.logical.operators import Frozen, Unchanged
from cluster_core.cypher.notifications import Mistake
from cluster_core.cypher.parser import expressions as tree
from cluster_core.cypher.parser.expressions import Constant, Expression, Slot
from cluster_core.cypher.values import Kind
from cluster_core.cypher.write_order.early_reads import (
    EarlyReads,
    any_subject_of,
    is_copy,
    same_value,
    subject_of,
    with_reads,
)
from cluster_core.cypher.write_order.procedure_effects import computed_names, effects_of, is_lazy
from cluster_core.cypher.write_order.write_targets import write_targets

__all__ = ["make_calls_lazy"]

_ROW_PRESERVING: Final = (Filter, Projection, Deduplicate, Create, Update, Delete, Foreach)
"""These never make several rows of one."""


def make_calls_lazy(query: Query, info: StatementInfo) -> None:
    """Rewrite a statement and its subqueries in place."""
    if query.writes and any(procedure.writes for procedure in info.procedures):
        clauses = operators_of(query)
        parts = chain.from_iterable(map(parts_of, clauses))
        deletes = _effects(clauses).deletes or any(isinstance(part, Delete) for part in parts)
        _Rewriter(info, Dependencies(query, info), deletes).rewrite_statement(query)


@dataclass(frozen=True, slots=True)
class _Rewriter:
    info: StatementInfo
    dependencies: Dependencies
    deletes: bool
    """The statement may delete an element, so an early read of it could fail."""
    may_choose: bool = True
    """False within a choice, since each one doubles the plan."""

    def rewrite_statement(self, query: Query) -> None:
        """Returning an element reads all of it, so a window may include that read too."""
        branch, reads = query.branches[0], EarlyReads(self.info)
        columns = {name: reads.add(value).index for name, value in self._returned(query)}
        if not columns:
            self.rewrite(query)
            return
        branch.append(result := Projection(reads.values))
        self.rewrite(query)
        if branch[-1] == result:  # it follows all calls
            branch.pop()
        else:
            query.columns = query.columns | columns

    def _returned(self, query: Query) -> Iterator[tuple[str, Frozen]]:
        """Yield the columns whose elements a call may change.

        The caller of dynamic Cypher needs the elements themselves, and so do inner transactions.
        """
        branch, *others = query.branches
        if others or self.info.has_element_parameters or self.info.writes_in_transactions:
            return
        effects, last = _effects(branch), branch[-1]
        values = dict(last.values) if isinstance(last, Projection) and last.is_map else {}
        for name, slot in query.columns.items():
            read = Frozen(alias if isinstance(alias := values.get(slot), Slot) else Slot(slot))
            if effects.is_seen_by(self.dependencies.of_values([read])):
                yield name, read

    def rewrite(self, query: Query) -> None:
        for branch in query.branches:
            for clause in branch:
                if isinstance(clause, CallSubquery) and clause.query.writes:
                    self.rewrite(clause.query)
            self.rewrite_branch(branch)

    def rewrite_branch(self, branch: list[Clause]) -> None:
        has_many_rows = False
        for start, clause in enumerate(branch):  # only later clauses move
            if has_many_rows and _calls_in(clause) and not _is_eager(clause):
                end = self._window_end(branch, start)
                self._rewrite_window(branch, start, end)
            has_many_rows |= not isinstance(clause, _ROW_PRESERVING)

    def _window_end(self, branch: list[Clause], start: int) -> int:
        """Return the index of the first clause before which Neo4j may have a barrier.

        It puts one where it expects the fewest rows. For a conflict with a clause before the call,
        that is before the call too, unless a selective filter follows or the call is in a subquery
        that adds no rows. An untyped variable could be an element, so its use conflicts with a
        creation; that barrier precedes the first clause between them that adds rows. One between
        two creations precedes a filter between them.
        """
        earlier = self._of_clauses(branch[max(0, start - DISTANCE_MAX) : start], skips_copies=True)
        window, adds_no_rows = Footprint(), _adds_no_rows(branch[start])
        is_narrowed = is_untyped = has_created = False
        placed: int | None = None
        for index, clause in enumerate(branch[start : start + DISTANCE_MAX], start):
            own = self._of_clauses([clause])
            creates = any(isinstance(part, Create | Merge) for part in parts_of(clause))
            has_written = bool(window.writes or window.created)
            if creates and (is_untyped or placed is not None):
                return index if placed is None else placed
            if index > start and (
                _is_eager(clause)
                or _conflict(window, own)
                or (is_narrowed and (creates or _conflict(earlier, own)))
                or (adds_no_rows and _conflict(earlier, own))
                or (has_created and own.map_keys)
                or (has_written and isinstance(clause, Match | Unwind | CallProcedure))
            ):
                return index
            window.add(own)
            has_created |= creates
            follows_creation = has_created and isinstance(clause, Filter)
            if placed is None and (follows_creation or (is_untyped and _adds_rows(clause))):
                placed = index
            is_narrowed |= _is_selective(clause)
            is_untyped |= isinstance(clause, Projection) and any(
                self.info.kinds[slot] is Kind.ANY for slot, _ in clause.computed
            )
        return min(len(branch), start + DISTANCE_MAX)

    def _rewrite_window(self, branch: list[Clause], start: int, end: int) -> None:
        window: list[Clause] = [
            clause for clause in branch[start:end] if not isinstance(clause, Deduplicate)
        ]
        rest = branch[end:]
        if rest and isinstance(barrier := rest[0], Projection):
            inputs = EarlyReads(self.info)
            remainder = inputs.split(barrier, self.dependencies.reads_graph)
            if inputs.values and not _conflict(
                self._of_clauses(window), self._of_clauses([Projection(inputs.values)])
            ):
                window.append(Projection(inputs.values))
                rest[0] = remainder
        size = self._loop_size(window, rest)
        if (clauses := self._with_loop(window, size)) is not None:
            choice = self._choice(window, rest, clauses, size) if self.may_choose else None
            branch[start:] = [choice, *rest] if choice else clauses + rest

    def _choice(
        self, window: list[Clause], rest: list[Clause], general: list[Clause], general_size: int
    ) -> CallSubquery | None:
        """Offer a shorter loop for rows whose computed names are none that the window reads."""
        watched: set[str] = set()
        if (size := self._loop_size(window, rest, watched)) >= general_size:
            return None
        values: list[Expression] = []
        bound = {
            slot for clause in window for part in parts_of(clause) for slot in slots_bound(part)
        }
        for call in chain.from_iterable(map(_calls_in, window[:size])):
            if (names := computed_names(call)) is None:
                return None
            values += names
        for value in values:
            if (
                slots_of(value) & bound
                or is_volatile(value)
                or self.dependencies.reads_graph(value)
            ):
                return None
        branches = [self._with_loop(window, size) or window, general]
        for branch in branches:
            replace(self, may_choose=False).rewrite_branch(branch)
        query = Query(branches, False, _columns(window), True)
        return CallSubquery(query, False, None, choice=NameTest(values, frozenset(watched)))

    def _with_loop(self, window: list[Clause], size: int) -> list[Clause] | None:
        """Return None if no clause can tell that the calls are eager."""
        loop, reads, final = window[:size], EarlyReads(self.info), EarlyReads(self.info)
        batched = [
            with_reads(
                clause,
                partial(self._moved, window[: index + 1], size, reads, final),
                any_subject_of,
            )
            for index, clause in enumerate(window[size:], size)
        ]
        for end in range(size + 1, len(window) + 1):
            self._advise_on_atomic_update(window[:end], size)
        for slot, value in reads.values + final.values:
            if is_copy(value):
                self.dependencies.add_copy(slot)
        loop += [Projection(reads.values)] if reads.values else []
        batched[:0] = [Projection(final.values)] if final.values else []
        if len(loop) == 1:
            return None
        for clause in (*loop, *batched):
            if isinstance(clause, Match):
                clause.graph.live = None  # rows with the same elements are no longer duplicates
        return [self._subquery(loop), *batched]

    def _loop_size(
        self, window: list[Clause], rest: list[Clause], watched: set[str] | None = None
    ) -> int:
        size, is_needed = 1, False
        for index, clause in enumerate(window[1:], 1):
            if isinstance(clause, Projection) and not clause.is_map:
                break  # it counts rows
            if self._sees_calls(window[: index + 1], size, watched):
                if _has_pattern(clause) and any(isinstance(it, Unwind) for it in window[:index]):
                    break
                is_needed = True
            inside, outside = window[: index + 1], window[index + 1 :] + rest
            if is_needed and _groups(inside).isdisjoint(_groups(outside)):
                size, is_needed = index + 1, False
        return size

    def _sees_calls(self, clauses: list[Clause], size: int, watched: set[str] | None) -> bool:
        """Return True if the last clause must join the loop of the first ``size`` ones.

        With ``watched``, assume that no computed name is one that it reads, and add those there.
        """
        effects = _effects(clauses[:size])
        unrelated = {slot for clause in clauses[1:] for slot in _unrelated_nodes(clause, effects)}
        skips_work = not all(
            isinstance(clause, Filter | Projection | CallProcedure) for clause in clauses[size:]
        )

        def blanked(read: Expression) -> Expression:
            is_settled = subject_of(read) in unrelated and not isinstance(read, tree.HasLabels)
            is_settled |= skips_work and isinstance(read, Frozen)  # not worth losing the batches
            return Constant(None) if is_settled or self._may_move(clauses, size, read) else read

        own = self._of_clauses([with_reads(clause := clauses[-1], blanked)])
        if not any(map(_seeks_lone_node, parts_of(clause))):
            own.sought.clear()  # a new node has no relationship to be found by
        for part in parts_of(clause):
            if isinstance(part, CallProcedure) and not part.procedure.writes:
                own.add(self.dependencies.of_clause(part))
        if any(name is not None for _, name in own.writes & effects.reads):
            return True  # it changes the key of a later call
        if watched is not None:
            for aspect, name in own.reads - effects.writes:
                if name is not None and (aspect, None) in effects.writes:
                    own.reads.remove((aspect, name))
                    watched.add(name)
        calls = _effects([clause])
        return effects.is_seen_by(own) or effects.affects(calls) or calls.affects(effects)

    def _may_move(self, clauses: list[Clause], size: int, read: Expression) -> bool:
        """Return True if a ``read`` of the last clause is the same at the end of the loop."""
        slot = subject_of(read)
        if slot is None or self.info.kinds[slot] not in (Kind.NODE, Kind.RELATIONSHIP):
            return False
        is_yielded = any(slot in slots_bound(clause) for clause in clauses[:size] if writes(clause))
        may_be_deleted = _effects(clauses[:size]).deletes if is_yielded else self.deletes
        return not may_be_deleted and self._is_final_after_loop(clauses, size, read)

    def _is_final_after_loop(self, clauses: list[Clause], size: int, read: Expression) -> bool:
        """Return True if no clause after the loop binds or changes what ``read`` reads."""
        return _is_bound_in_loop(clauses, size, read) and not self._change(clauses[size:], read)

    def _change(self, clauses: Sequence[Clause], read: Expression) -> bool:
        changes = self._of_clauses(clauses).add(_effects(clauses))
        return changes.is_seen_by(self.dependencies.of_values([read]))

    def _moved(
        self,
        clauses: list[Clause],
        size: int,
        reads: EarlyReads,
        final: EarlyReads,
        read: Expression,
    ) -> Expression:
        """A read that could fail would join the loop, unless a pattern has ended that already.

        So would one whose clause writes the same key, as in ``SET other.v = node.v``. That may be
        the node of a later row, so the early value counts only while the ``final`` one, from after
        all calls, is still stored. A write to the row's own node must not undo the later calls, so
        it starts from their result (``write_targets.py``). An earlier clause with unknown targets
        may have stored the final value again, so after one the whole element must be unchanged.
        """
        if not _effects(clauses[:size]).is_seen_by(self.dependencies.of_values([read])):
            return read
        if self._may_move(clauses, size, read):
            return reads.add(read)
        if not (_has_pattern_after_unwind(clauses) and _is_bound_in_loop(clauses, size, read)):
            return read
        slot = cast("int", any_subject_of(read))
        is_from_loop = any(slot in slots_bound(clause) for clause in clauses[:size])
        calls = [call for it in clauses[:size] for call in _calls_in(it)] if is_from_loop else []
        *before, own = (
            write_targets(clause, read, self.info.kinds, calls, lambda it: self._change([it], read))
            for clause in clauses[size:]
        )
        targets = [target for found in before for target in found or ()]
        if own is None or Slot(slot) in own + targets:
            self._advise(clauses, size, slot)
            return read
        early = reads.from_copy(read, slot)
        if not (own or targets or None in before or _calls_in(clauses[-1])):
            return early
        cases: list[tuple[Expression, Expression]]
        cases = [(tree.Binary("=", target, Slot(slot)), read) for target in own]
        cases.append((Unchanged(Slot(slot), final.copy_of(slot)), early))
        if None not in before and not isinstance(read, Frozen):  # elements compare by id
            last = final.from_copy(read, slot)
            cases += [(tree.Binary("=", target, Slot(slot)), read) for target in targets]
            cases += [(same_value(early, last), read), (same_value(read, last), early)]
        return tree.Case(None, [test for test, _ in cases], [value for _, value in cases], read)

    def _advise_on_atomic_update(self, clauses: list[Clause], size: int) -> None:
        """``apoc.atomic`` reads the property itself, where no early read can replace it."""
        for call in _calls_in(clauses[-1]):
            match call.procedure.name.split("."), call.arguments:
                case ["apoc", "atomic", _], [Slot(slot) as subject, Constant(str(key)), *_]:
                    read = tree.Property(subject, key)
                    if (
                        _has_pattern_after_unwind(clauses)
                        and _is_bound_in_loop(clauses, size, read)
                        and _effects(clauses[:size]).is_seen_by(self.dependencies.of_values([read]))
                    ):
                        self._advise(clauses, size, slot)

    def _advise(self, clauses: list[Clause], size: int, slot: int) -> None:
        """Note that the last clause reads from ``slot`` what all calls of the loop have left."""
        call = next(chain.from_iterable(map(_calls_in, clauses[:size])))
        named = (
            f"An update that reads `{self.info.names[slot]}` follows `CALL {call.procedure.name}`"
        )
        self.info.mistakes.append(Mistake(call.start, "update after all calls", named))

    def _subquery(self, loop: list[Clause]) -> CallSubquery:
        """A call streams its rows, unless it could write beneath an open scan."""
        for index, clause in enumerate(loop):
            if isinstance(clause, CallProcedure) and clause.procedure.writes:
                loop[index] = replace(clause, streams=not clause.optional)
                if not isasyncgenfunction(clause.procedure.body):
                    continue
            if not isinstance(clause, Filter | Projection | Unwind):
                replace(self, may_choose=False).rewrite_branch(inner := loop[index + 1 :])
                loop[index + 1 :] = inner
                break
        return CallSubquery(
            Query([loop], False, _columns(loop), True), False, None, is_call_loop=True
        )

    def _of_clauses(self, clauses: Sequence[Clause], *, skips_copies: bool = False) -> Footprint:
        """Return the footprint without what procedures do, which is all that Neo4j knows.

        Nor does it know the copies for an earlier loop, so those must not cause a barrier.
        """
        found = Footprint()
        for clause in clauses:
            if isinstance(clause, CallProcedure | CallSubquery):
                found.add(self.dependencies.of_values(expressions_of(clause)))
                found.add(self._of_clauses(children(clause), skips_copies=skips_copies))
            elif skips_copies and isinstance(clause, Projection):
                values = [(slot, value) for slot, value in clause.values if not is_copy(value)]
                found.add(self.dependencies.of_clause(replace(clause, values=values)))
            else:
                found.add(self.dependencies.of_clause(clause))
        return found


def _calls_in(clause: Clause) -> list[CallProcedure]:
    return [part for part in parts_of(clause) if isinstance(part, CallProcedure) and writes(part)]


def _effects(clauses: Sequence[Clause]) -> Footprint:
    return Footprint().add(*(effects_of(call) for clause in clauses for call in _calls_in(clause)))


def _columns(clauses: Sequence[Clause]) -> dict[str, int]:
    return {str(slot): slot for clause in clauses for slot in sorted(slots_bound(clause))}


def _groups(clauses: Sequence[Clause]) -> set[int]:
    return {clause.group.key for clause in clauses if clause.group}


def _has_pattern(clause: Clause) -> bool:
    return any(isinstance(part, Match | Merge) for part in parts_of(clause))


def _has_pattern_after_unwind(clauses: Sequence[Clause]) -> bool:
    return any(map(_has_pattern, dropwhile(lambda it: not isinstance(it, Unwind), clauses)))


def _is_bound_in_loop(clauses: list[Clause], size: int, read: Expression) -> bool:
    slot = any_subject_of(read)
    is_bound_later = any(slot in slots_bound(clause) for clause in clauses[size:])
    return slot in slots_read(clauses[-1]) and not is_bound_later


def _conflict(first: Footprint, second: Footprint) -> bool:
    return first.seems_seen_by(second) or second.seems_seen_by(first)


def _is_eager(clause: Clause) -> bool:
    """``LIMIT`` counts, since Neo4j exhausts its input before it passes on the last row."""
    match clause:
        case Projection():
            return clause.is_grouping or bool(clause.order) or clause.limit is not None
        case CallProcedure(procedure):
            return procedure.reads_files or (procedure.writes and not is_lazy(clause))
        case CallSubquery() if clause.batching is not None or clause.is_inline:
            return True
    return any(
        isinstance(part, Delete | LoadCsv)
        or (isinstance(part, CallProcedure) and part.procedure.in_transactions)
        for part in parts_of(clause)
    )


def _adds_rows(clause: Clause) -> bool:
    """Return True if Neo4j expects more rows after a clause: it unwinds, or has no equality."""
    if not (isinstance(clause, Match) and _seeks_lone_node(clause)):
        return isinstance(clause, Unwind)
    return not any(_is_equality(test, clause.graph.declares) for test in clause.graph.conditions)


def _is_equality(test: Expression, slots: set[int]) -> bool:
    """Neo4j expects few rows to pass an equality, unless it tests the result of a function."""
    match test:
        case tree.Connective("OR"):
            return all(_is_equality(part, slots) for part in test.parts())
        case tree.Binary("=", left, right):
            sides = [side for side in (left, right) if not isinstance(side, tree.Call)]
            return any(subject_of(part) in slots for side in sides for part in side.walk())
    return False


def _adds_no_rows(clause: Clause) -> bool:
    """Return True for a subquery without columns, or with an aggregation of all its rows."""
    return isinstance(clause, CallSubquery) and (
        not clause.query.columns
        or any(
            isinstance(part, Projection) and part.aggregates and not part.values
            for part in children(clause)
        )
    )


def _is_selective(clause: Clause) -> bool:
    """Return True if Neo4j may expect few rows to pass, unlike for a lone inequality."""
    conditions: Sequence[Expression | None] = ()
    match clause:
        case Filter():
            conditions = clause.conditions
        case CallProcedure():
            conditions = [clause.where]
    match conditions:
        case [] | [None] | [tree.Unary(operator="IS NOT NULL")]:
            return False
        case [tree.Binary(operator="<" | "<=" | ">" | ">=" | "<>")]:
            return False
    return True


def _seeks_lone_node(clause: Clause) -> bool:
    if not isinstance(clause, Match | Merge):
        return False
    graph = clause.graph
    ends = {end for link in graph.links if not link.length for end in (link.left, link.right)}
    return bool(graph.declares.intersection(graph.nodes) - ends)


def _unrelated_nodes(clause: Clause, effects: Footprint) -> Iterator[int]:
    """Yield the nodes that a pattern finds by other labels than those that the calls merge.

    They are taken for other nodes. Otherwise a map with unknown keys would make every lookup run
    row by row.
    """
    is_vague = ("node property", None) in effects.writes and effects.sought and all(effects.sought)
    if is_vague and isinstance(clause, Match | Merge):
        merged = frozenset[str]().union(*effects.sought)
        for condition in clause.graph.conditions:
            match condition:
                case tree.HasLabels(Slot(slot), labels) if slot in clause.graph.declares:
                    if (names := labels.names("all")) and merged.isdisjoint(names):
                        yield slot
