"""Binding of queries: clause order, ``UNION``, subqueries and updating clauses."""

from collections import Counter
from dataclasses import replace
from typing import Final, Literal

from cluster_core.common.reports.statement_usage import CANDIDATES_MAX, MergeKey
from cluster_core.cypher.binder import bound_tree
from cluster_core.cypher.binder.calls import bind_call
from cluster_core.cypher.binder.composition import (
    BoundBranch,
    bind_union,
    bind_when,
    one_row,
    united,
)
from cluster_core.cypher.binder.disjoint_keys import inferred_keys
from cluster_core.cypher.binder.expressions import (
    bind,
    bind_condition,
    conjuncts,
    is_aggregate,
    slots_of,
)
from cluster_core.cypher.binder.hints import bind_hints
from cluster_core.cypher.binder.ids import is_id
from cluster_core.cypher.binder.labels import bind_label_values
from cluster_core.cypher.binder.mistakes import shadowed_variables
from cluster_core.cypher.binder.patterns import bind_creation, bind_graph, bind_merge
from cluster_core.cypher.binder.projections import bind_projection, bind_row_count
from cluster_core.cypher.binder.scopes import Scope, StatementInfo
from cluster_core.cypher.binder.search import bind_search
from cluster_core.cypher.binder.type_inference import item_kind, kind, require
from cluster_core.cypher.commands.transactions import TRANSACTION_COMMANDS
from cluster_core.cypher.errors import CypherError, syntax_error
from cluster_core.cypher.notifications import Mistake
from cluster_core.cypher.parser import clauses as tree
from cluster_core.cypher.parser import expressions
from cluster_core.cypher.parser.expressions import Expression, Placed, Slot, Variable
from cluster_core.cypher.parser.token_stream import SUBQUERY_NESTING
from cluster_core.cypher.procedures import SHOWN, administration
from cluster_core.cypher.values import Kind
from cluster_core.files.files import CsvFormat

__all__ = ["bind_statement"]

Place = Literal["statement", "call", "expression", "part"]
"""A ``part`` is an arm of ``WHEN``, or a branch of a ``UNION`` in a :class:`tree.Part`."""

_WRITING: Final = (tree.Create, tree.Merge, tree.Update, tree.Delete, tree.Foreach)


def bind_statement(query: tree.Query) -> tuple[bound_tree.Query, StatementInfo]:
    """Bind a statement. Raises the first error as a CypherError with its offset."""
    info = StatementInfo(_nested, query.version)
    result = _query(query, Scope(info), "statement")
    if 0 < info.writes_in_transactions < info.writes:
        raise _misplaced("with CALL { … } IN TRANSACTIONS, no other clause may write", query)
    return result, info


def _query(
    query: tree.Query, scope: Scope, place: Place, importable: Scope | None = None
) -> bound_tree.Query:
    """``importable`` is the scope that a leading ``WITH`` of a branch can import from."""
    info = scope.info
    writes_before = info.writes
    branches = []
    for clauses in query.branches:
        first = clauses[0]
        imports = importable is not None and isinstance(first, tree.Projection) and not first.final
        own = importable.visible() if importable is not None and imports else None
        branches.append(_Branch(Scope(info, own, scope.outer), place, clauses))
    writes = info.writes > writes_before
    if len(branches) > 1 or place == "call":
        return united([(it.clauses, it.columns) for it in branches], query, info, writes=writes)
    bound = bound_tree.Query([branches[0].clauses], query.distinct, branches[0].columns, writes)
    info.queries.append(bound)
    return bound


class _Branch:
    """One branch of a ``UNION``, or the only one. The constructor binds its clauses."""

    def __init__(self, scope: Scope, place: Place, clauses: list[tree.Clause]) -> None:
        self.scope = scope
        self.info = scope.info
        self.place = place
        self.alone = place == "statement" and len(clauses) == 1
        self.alone &= not isinstance(clauses[0], tree.Part)
        self.columns: dict[str, int] = {}
        self.clauses: list[bound_tree.Clause] = []
        self._after_batching: _LaterClauses | None = None
        self._outer_csv_slots = self.info.csv_slots
        self._source = clauses
        self._sequence(clauses)
        self.info.csv_slots = self._outer_csv_slots
        if self._after_batching is not None:
            self._after_batching.conclude(self.clauses)

    def _sequence(self, clauses: list[tree.Clause]) -> None:
        for clause in clauses:
            if _ends(clause) and clause is not clauses[-1]:
                raise _misplaced("nothing can follow RETURN or FINISH: use WITH", clause)
            if isinstance(clause, tree.Command):
                self._command(clause)
            elif isinstance(clause, tree.Projection):
                self._projection(clause)
            elif isinstance(clause, tree.Part):
                self._part(clause.query, has_next=clause is not clauses[-1])
            elif isinstance(clause, tree.When):
                self._compose(bind_when(clause, self.scope, _part_branch), clause)
            elif isinstance(clause, tree.Match) and clause.search is not None:
                self.clauses += bind_search(clause, clause.search, self.scope)
            elif not isinstance(clause, tree.Finish):
                self.clauses.append(self._clause(clause))
                self.clauses[-1].start = clause.start
        if not isinstance(clauses[-1], tree.Part | tree.When):
            self._conclude(clauses)

    def _part(self, query: tree.Query, *, has_next: bool) -> None:
        self.columns = {}
        if len(query.branches) == 1:
            self._sequence(query.branches[0])
        else:
            self.info.csv_slots = self._outer_csv_slots
            self._compose(bind_union(query, self.scope, _part_branch), query)
        if has_next:
            self.scope = Scope(self.info, self.columns, self.scope.outer)
            self.info.csv_slots = self._outer_csv_slots
            is_conditional = isinstance(query.branches[0][0], tree.When)  # it keeps its input rows
            if not (self.columns or is_conditional):
                self.clauses.append(one_row(self.info))

    def _compose(self, bound: BoundBranch, source: Placed) -> None:
        clauses, self.columns = bound
        if self.place == "expression" and not self.columns:
            raise _misplaced("in a subquery expression, this query must end with RETURN", source)
        self.clauses += clauses

    def _command(self, command: tree.Command) -> None:
        if command.subject == "terminate" and not (
            self.place == "statement"
            and all(isinstance(it, tree.Command | tree.Projection) for it in self._source)
        ):
            raise _misplaced("TERMINATE can be combined only with SHOW, WITH and RETURN", command)
        bound, self.scope = _command(command, self.scope)
        self.clauses += bound

    def _conclude(self, clauses: list[tree.Clause]) -> None:
        last = clauses[-1]
        shows = len(clauses) == 1 and isinstance(last, tree.Command)
        if shows or (self.alone and isinstance(last, tree.CallProcedure)):
            self.columns = self.scope.own
        elif not (_ends(last) or isinstance(last, _WRITING) or self.place == "expression"):
            final = self.clauses[-1]
            silent = (isinstance(final, bound_tree.CallProcedure) and not final.yields) or (
                isinstance(final, bound_tree.CallSubquery) and not final.query.columns
            )
            if not silent:
                raise _misplaced("a query must end with RETURN or an updating clause", last)

    def _clause(self, clause: tree.Clause) -> bound_tree.Clause:
        scope = self.scope
        match clause:
            case tree.Let():
                return _let(clause, scope)
            case tree.Filter(condition):
                return bound_tree.Filter(conjuncts(bind_condition(condition, scope)))
            case tree.Match():
                graph = bind_graph(clause.patterns, clause.where, scope)
                bind_hints(clause.hints, graph, scope)
                last = self.clauses[-1] if self.clauses else None
                continues = isinstance(last, bound_tree.Match) and not last.optional
                return bound_tree.Match(graph, clause.optional, continues and not clause.optional)
            case tree.Unwind():
                source = bind(clause.source, scope)
                slot = scope.declare(clause.variable, item_kind(source, self.info))
                return bound_tree.Unwind(source, slot)
            case tree.LoadCsv():
                return _load_csv(clause, scope)
            case tree.CallSubquery():
                return self._subquery(clause)
            case tree.CallProcedure():
                return bind_call(clause, scope, alone=self.alone)
        self.info.has_updates = True
        return _writing(clause, scope)

    def _projection(self, clause: tree.Projection) -> None:
        earlier = self._source[:-1] if clause.everything and clause.final else ()
        if earlier and all(isinstance(it, tree.Command) for it in earlier):
            clause = _in_yield_order(clause, self.scope)
        bound, self.scope = bind_projection(clause, self.scope)
        self.clauses += bound
        assert isinstance(bound[0], bound_tree.Projection)
        if bound[0].is_grouping:  # a row no longer stems from one line
            self.info.csv_slots = self._outer_csv_slots
        if clause.final:
            self.columns = self.scope.own
            for item in clause.items:
                if self.place == "call" and not item.named:
                    message = "a column of a subquery needs a name: add AS …"
                    raise syntax_error("NoExpressionAlias", message, item.start)

    def _subquery(self, call: tree.CallSubquery) -> bound_tree.Clause:
        scope, info = self.scope, self.info
        if call.batching is not None and self.place != "statement":
            raise _misplaced("IN TRANSACTIONS cannot be inside a subquery or WHEN", call)
        writes_before, uses_before = info.writes, len(info.uses)
        info.depth += SUBQUERY_NESTING
        if call.imports is None:
            query = _query(call.query, Scope(info), "call", importable=scope)
        else:
            imported = scope
            if call.imports != "*":
                imported = Scope(info, {it.name: scope.use(it).index for it in call.imports})
            query = _query(call.query, imported.inner(), "call")
        info.depth -= SUBQUERY_NESTING
        info.mistakes += shadowed_variables(call, scope)
        if call.optional and not query.columns:
            info.mistakes.append(Mistake(call.start, "optional subquery"))
        keys = []
        if call.batching is not None:
            if call.batching.disjoint_by == "AUTO":
                imports = set(info.uses[uses_before:]).intersection(scope.visible().values())
                keys = inferred_keys(query, imports, info)
            else:
                keys = [bind(key, scope) for key in call.batching.disjoint_by]
            info.writes += 1
            info.writes_in_transactions += info.writes - writes_before
        for name, slot in query.columns.items():
            scope.refuse_if_bound(Variable(name, start=call.query.branches[0][-1].start))
            scope.own[name] = slot
        batching = None
        if call.batching is not None:
            batching = _batching_options(call.batching, keys, scope)
            self._after_batching = _LaterClauses(batching, info, len(self.clauses) + 1)
        return bound_tree.CallSubquery(query, call.optional, batching)


def _part_branch(clauses: list[tree.Clause], scope: Scope) -> BoundBranch:
    branch = _Branch(scope, "part", clauses)
    return branch.clauses, branch.columns


def _ends(clause: tree.Clause) -> bool:
    return isinstance(clause, tree.Finish) or (isinstance(clause, tree.Projection) and clause.final)


def _misplaced(message: str, where: Placed) -> CypherError:
    return syntax_error("InvalidClauseComposition", message, where.start)


def _load_csv(clause: tree.LoadCsv, scope: Scope) -> bound_tree.LoadCsv:
    """``linenumber()`` and ``file()`` become anonymous variables."""
    info = scope.info
    url = require(bind(clause.url, scope), Kind.STRING, info, "LOAD CSV")
    slot = scope.declare(clause.variable, Kind.MAP if clause.has_headers else Kind.LIST)
    number_slot, path_slot = info.slot(Kind.INTEGER), info.slot(Kind.STRING)
    info.csv_slots = {"linenumber": number_slot, "file": path_slot}
    info.reads_files = True
    csv_format = CsvFormat(clause.delimiter, clause.has_headers)
    return bound_tree.LoadCsv(url, csv_format, slot, number_slot, path_slot)


def _command(command: tree.Command, scope: Scope) -> tuple[list[bound_tree.Clause], Scope]:
    """Bind ``SHOW`` or ``TERMINATE`` as a procedure call, and a projection for its ``YIELD``.

    Return the clauses and the next scope, which has the earlier and the yielded variables.
    """
    procedure = (SHOWN | TRANSACTION_COMMANDS)[command.subject]
    scope.info.lists_administration |= command.subject in administration.SHOWN
    call = tree.CallProcedure(command.subject, command.arguments, [], None, start=command.start)
    bound = bind_call(call, scope, alone=True, procedure=procedure)
    # A column may have the name of an earlier variable, so that is kept under a hidden name.
    kept = [tree.Item(Variable(f"\0{name}"), name, True) for name in scope.own]
    hidden = {f"\0{name}": slot for name, slot in scope.own.items()}
    inner = Scope(scope.info, scope.own | hidden, scope.outer)
    for index, (name, given) in enumerate(procedure.gives.items()):
        bound.yields.append((inner.shadow(Variable(name), given), index))
    items = command.projection.items
    for item in items:
        column = item.expression
        if isinstance(column, Variable) and column.name not in procedure.gives:
            known = ", ".join(procedure.gives)
            message = f"{procedure.name} has no column `{column.name}`, only {known}"
            raise syntax_error("UndefinedVariable", message, column.start)
    if command.projection.everything:
        names = procedure.brief if procedure.brief and not command.has_yield else procedure.gives
        items = [*(tree.Item(Variable(name), name, True) for name in names), *items]
    chosen = replace(command.projection, everything=False, items=items + kept)
    projection, following = bind_projection(chosen, inner)
    return [bound, *projection], following


def _in_yield_order(clause: tree.Projection, scope: Scope) -> tree.Projection:
    """Expand the ``*`` of a ``RETURN`` after commands, which does not sort its columns."""
    named = {item.name for item in clause.items}
    items = [tree.Item(Variable(name), name, True) for name in scope.own if name not in named]
    return replace(clause, everything=False, items=items + clause.items)


def _batching_options(
    batching: tree.Batching, keys: list[Expression], scope: Scope
) -> bound_tree.Batching:
    rows = bind_row_count(batching.rows, scope, "IN TRANSACTIONS")
    assert rows is not None
    concurrency = _constant(batching.concurrency, Kind.INTEGER, scope, "CONCURRENT")
    retry_s = _constant(batching.retry_s, Kind.INTEGER | Kind.FLOAT, scope, "RETRY")
    status = None if batching.status is None else scope.declare(batching.status, Kind.MAP)
    is_auto = batching.disjoint_by == "AUTO"
    return bound_tree.Batching(rows, concurrency, batching.on_error, status, retry_s, keys, is_auto)


def _constant(value: Expression | None, wanted: Kind, scope: Scope, of: str) -> Expression | None:
    if value is None:
        return None
    if slots_of(value := require(bind(value, scope), wanted, scope.info, of)):
        message = f"{of} must be the same for all rows, so it cannot use a variable"
        raise syntax_error("NonConstantExpression", message, value.start)
    return value


class _LaterClauses:
    """Observes the binding of the clauses after ``IN TRANSACTIONS``, from the index ``first`` on,
    to find whether its output may be streamed.
    """

    def __init__(self, batching: bound_tree.Batching, info: StatementInfo, first: int) -> None:
        self._batching = batching
        self._info = info
        self._first = first
        self._first_use = len(info.uses)
        self._reads = info.graphs, len(info.procedures)

    def conclude(self, clauses: list[bound_tree.Clause]) -> None:
        """Set ``later_slots`` if the later ones of ``clauses`` only transform rows."""
        if self._reads != (self._info.graphs, len(self._info.procedures)):
            return
        uses, is_aggregated = Counter(self._info.uses[self._first_use :]), False
        for clause in clauses[self._first :]:
            if isinstance(clause, bound_tree.Unwind | bound_tree.Filter):
                continue
            if not isinstance(clause, bound_tree.Projection):
                return
            is_aggregated |= bool(clause.aggregates)
            if clause.limit is not None and not is_aggregated:
                return
            for _, call in clause.aggregates:
                if call.name == "count" and not call.distinct:  # it only tests for null
                    uses.subtract(it.index for it in call.arguments if isinstance(it, Slot))
        self._batching.later_slots = sorted(+uses)


def _let(clause: tree.Let, scope: Scope) -> bound_tree.Projection:
    info, bound = scope.info, [(variable, bind(value, scope)) for variable, value in clause.values]
    values = [(scope.declare(variable, kind(value, info)), value) for variable, value in bound]
    info.id_aliases |= {slot for slot, value in values if is_id(value, info.id_aliases)}
    return bound_tree.Projection(values)


def _note_merge_key(create: bound_tree.Create, info: StatementInfo) -> None:
    """Only a lone node with one label counts. Any other ``MERGE`` may create duplicates of a key
    on purpose, which a constraint would refuse."""
    match create.elements:
        case [bound_tree.NewNode(_, [label], expressions.MapOf(names), [])] if names:
            key = MergeKey(label, tuple(sorted(set(names))))
            if key not in info.merge_keys and len(info.merge_keys) < CANDIDATES_MAX:
                info.merge_keys += (key,)


def _writing(clause: tree.Clause, scope: Scope) -> bound_tree.Clause:
    scope.info.writes += 1
    match clause:
        case tree.Create():
            return bind_creation(clause.patterns, scope)
        case tree.Merge():
            scope.info.merges = True
            graph, create = bind_merge(clause.pattern, scope)
            _note_merge_key(create, scope.info)
            on_create, on_match = (
                _changes(clause.on_create, scope),
                _changes(clause.on_match, scope),
            )
            return bound_tree.Merge(graph, create, on_create, on_match)
        case tree.Update():
            return bound_tree.Update(_changes(clause.changes, scope))
        case tree.Delete():
            return bound_tree.Delete([_deleted(it, scope) for it in clause.targets], clause.detach)
        case tree.Foreach():
            source = require(bind(clause.source, scope), Kind.LIST, scope.info, "FOREACH")
            inner = scope.inner()
            slot = inner.shadow(clause.variable, item_kind(source, scope.info))
            return bound_tree.Foreach(source, slot, [_writing(it, inner) for it in clause.clauses])
    raise _misplaced("FOREACH can contain only updating clauses: use UNWIND", clause)


def _changes(changes: list[tree.Change], scope: Scope) -> list[tree.Change]:
    return [_change(change, scope) for change in changes]


def _change(change: tree.Change, scope: Scope) -> tree.Change:
    info = scope.info
    wanted = Kind.NODE if isinstance(change, tree.SetLabels) else Kind.ELEMENT
    change = replace(change, subject=require(bind(change.subject, scope), wanted, info, "SET"))
    if isinstance(change, tree.SetProperty):
        change.key, change.value = bind(change.key, scope), bind(change.value, scope)
    elif isinstance(change, tree.SetProperties):
        change.value = require(bind(change.value, scope), Kind.MAP | Kind.ELEMENT, info, "SET")
    else:
        change.dynamic = bind_label_values(change.dynamic, scope)
    return change


def _deleted(target: Expression, scope: Scope) -> Expression:
    if isinstance(target, expressions.HasLabels | expressions.HasDynamicLabels):
        raise syntax_error("InvalidDelete", "use REMOVE to remove a label", target.start)
    wanted = Kind.ELEMENT | Kind.PATH
    if not isinstance(target, expressions.Binary):
        wanted |= Kind.LIST
    return require(bind(target, scope), wanted, scope.info, "DELETE")


def _nested(expression: Expression, scope: Scope) -> Expression:
    info = scope.info
    first_slot, first_use = len(info.names), len(info.uses)
    form, query = _as_query(expression, scope)
    if isinstance(expression, expressions.PatternComprehension) and expression.pattern.variable:
        scope = scope.without(expression.pattern.variable.name)  # the path shadows it
    info.depth += SUBQUERY_NESTING
    inner = _query(query, scope.inner(), "expression")
    info.depth -= SUBQUERY_NESTING
    if inner.writes:
        raise _misplaced("a subquery in an expression cannot write: use CALL { … }", expression)
    if form == "COLLECT" and len(inner.columns) != 1:
        raise _misplaced("COLLECT { … } must return exactly one column", expression)
    outside = sorted({slot for slot in info.uses[first_use:] if slot < first_slot})
    imports: list[Expression] = [Slot(slot, start=expression.start) for slot in outside]
    return bound_tree.Nested(form, inner, imports, start=expression.start, end=expression.end)


def _as_query(expression: Expression, scope: Scope) -> tuple[str, tree.Query]:
    """Desugar a pattern expression to a subquery, and return its kind and query."""
    match expression:
        case tree.Subquery():
            return expression.kind, expression.query
        case expressions.PatternPredicate(pattern):
            for element in (*pattern.nodes, *pattern.relationships):
                if element.variable is not None:
                    scope.use(element.variable)  # a pattern predicate cannot declare variables
            return "EXISTS", tree.Query([[tree.Match([pattern], None)]])
        case expressions.PatternComprehension(pattern, condition, result):
            if is_aggregate(result):
                message = "an aggregate is not allowed in a comprehension"
                raise syntax_error("InvalidAggregation", message, result.start)
            return "COLLECT", _returning(tree.Match([pattern], condition), result)
    assert isinstance(expression, expressions.ShortestPath)
    path = Variable("")  # cannot clash with a user's variable
    match = tree.Match([replace(expression.pattern, variable=path)], None)
    return "FIRST" if expression.pattern.shortest == "one" else "COLLECT", _returning(match, path)


def _returning(match: tree.Match, result: Expression) -> tree.Query:
    item = tree.Item(result, "item", True)
    return tree.Query([[match, tree.Projection(True, False, False, [item], [], None, None, None)]])
