"""Entry point of the Cypher engine: statement preparation and the plan cache.

A statement is parsed and bound once, cached by its database and text, and replanned when its plan
is stale (``planner/staleness.py``). It has two plans: one reads the store, and its estimated cost
decides whether and how long the statement waits for the column cache; the other reads the cache.
On a sharded cache, that plan may start by sending a fragment to other servers, which plan it again.

Texts that differ only in lifted literals (``parser/literals.py``) are copies of one *template*, and
share its plans. A copy runs another template if its plan should depend on a value after all.
A statement whose rules have asked about its parameters runs the *variant* for their answers.
"""

from __future__ import annotations

import asyncio
import math
from collections import OrderedDict
from collections.abc import AsyncGenerator, Awaitable, Callable, Collection, Hashable, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import aclosing, closing
from copy import copy
from functools import cached_property, partial
from typing import Final, TypeVar

from msgspec.structs import replace

from cluster_core.columns.files.data_file import CacheFailed, NoRoom
from cluster_core.common.config import LimitConfig
from cluster_core.common.reports.activity import DATABASE
from cluster_core.common.security.redaction import password_offset
from cluster_core.cypher.binder.bound_tree import CallProcedure
from cluster_core.cypher.binder.queries import bind_statement
from cluster_core.cypher.binder.review import review, review_preamble
from cluster_core.cypher.binder.scopes import StatementInfo
from cluster_core.cypher.commands.administration import AdministrationProgram
from cluster_core.cypher.commands.schema import SchemaProgram
from cluster_core.cypher.dynamic_order import DynamicOrder
from cluster_core.cypher.errors import COMPILE_TIME, CypherError
from cluster_core.cypher.explain import encoded_steps, explained, outline_of
from cluster_core.cypher.fragments import (
    Failure,
    FragmentAnswer,
    FragmentRequest,
    decode_parameters,
)
from cluster_core.cypher.functions import FunctionContext
from cluster_core.cypher.governor import ResourceGovernor
from cluster_core.cypher.logical.assumptions import Answer, Assumptions, Question
from cluster_core.cypher.logical.fragments import Split, split_of
from cluster_core.cypher.logical.node_usage import node_usage
from cluster_core.cypher.logical.rewriter import rewrite
from cluster_core.cypher.notifications import NOTHING_TO_REVIEW, UNSTABLE_PAGE, Review
from cluster_core.cypher.parser.clauses import Administration, Query
from cluster_core.cypher.parser.fingerprints import fingerprint_of
from cluster_core.cypher.parser.literals import Literals, Sites
from cluster_core.cypher.parser.parser import parse
from cluster_core.cypher.planner.cardinality import is_skewed
from cluster_core.cypher.planner.folding import Folder
from cluster_core.cypher.planner.queries import Plan, plan_fragment, plan_statement, with_variants
from cluster_core.cypher.planner.staleness import PlanBasis
from cluster_core.cypher.procedures import PROCEDURES
from cluster_core.cypher.requirements import Requirements
from cluster_core.cypher.runtime.cached.fragments import answer_of
from cluster_core.cypher.runtime.cached.reconsideration import CacheIsBetter, Reconsideration
from cluster_core.cypher.runtime.cached.store import CachedStore
from cluster_core.cypher.runtime.compiled.tiering import CompiledRead
from cluster_core.cypher.runtime.context import ExecutionContext, Rows
from cluster_core.cypher.runtime.pipeline import Pipeline, flow
from cluster_core.cypher.runtime.result import ResultBuffer
from cluster_core.cypher.statements import Access, Program, Table, Traits
from cluster_core.cypher.store import GraphStatistics, Store
from cluster_core.cypher.values import Datum
from cluster_core.errors import InvalidRequest, TooLarge

__all__ = ["prepare", "review_of", "run_fragment"]

T = TypeVar("T")

LONG_CHARACTERS: Final = 2_000
"""Preparation takes about 5 µs per character. Longer statements are prepared in a thread."""
_CHARACTERS_PER_PAIR: Final = 8
"""The optimizer's time for one pair of pattern nodes, expressed in characters."""
SCATTERED_COST_MIN: Final = 5_000
"""A cheaper statement has no fragment: it reads so few rows that gathering them once costs less."""

_THREAD: Final = ThreadPoolExecutor(1, "cypher")
"""A single thread, so the event loop keeps half of the interpreter under any load."""
_CACHED_CHARACTERS_MAX: Final = 1 << 18
"""Total text length of the cached programs. They take about a hundred bytes per character."""
_CHARACTERS_MIN: Final = 250
"""The least size that a cached program is counted with."""
_LIFTED_DIVISOR: Final = 10
"""A lifted literal takes so many times less time and memory than a parsed one."""
_SPECIALIZED_MAX: Final = 24
_ALGORITHMS: Final = ("algo.", "gds.")


async def prepare(text: str, limits: LimitConfig, database: str = DATABASE) -> Program:
    """Return the program for ``text``, cached if possible. Raises CypherError and TooLarge.

    ``database`` is that of the session. With the text, it determines the graph that plans are for.
    """
    program: Program | None = _programs.find((database, text), limits)
    if program is None:
        _require_short(text, limits)
        is_secret, literals = password_offset(text) is not None, None
        if not is_secret:
            scan = partial(Literals, text, limits.cypher_tokens_max)
            literals = await _in_thread_if_long(len(text) // _LIFTED_DIVISOR, scan)
        if literals is not None and literals.shape is not None:
            program = await _from_template(literals, limits, database, ())
        else:
            program = await _in_thread_if_long(len(text), partial(_program, text, limits))
        if isinstance(program, _QueryProgram) and not is_secret:
            _programs.keep((database, text), program)
    return program


async def _from_template(
    literals: Literals, limits: LimitConfig, database: str, kept: Collection[int]
) -> Program:
    """Return the program of a text, in which all literals but the ``kept`` ones may be lifted."""
    templates, shape = _programs.templates, (database, literals.shape, *kept)
    similar = templates.find(shape, limits)
    if similar and (template := templates.find((database, literals.key(similar.sites)), limits)):
        return template.copy_for(literals)
    work = partial(_program, literals.text, limits, literals, kept)
    program = await _in_thread_if_long(len(literals.text), work)
    if isinstance(program, _QueryProgram) and program.is_template:
        templates.keep(shape, program)
        templates.keep((database, literals.key(program.sites)), program)
    return program


async def _prepare_dynamic(
    text: str, limits: LimitConfig, database: str, order: DynamicOrder
) -> Program:
    """Prepare a statement for a procedure. Its parameters may be elements, so it is kept apart."""
    program: Program | None = _programs.find(key := (database, text, order), limits)
    if program is None:
        _require_short(text, limits)
        work = partial(_program, text, limits, dynamic=order)
        program = await _in_thread_if_long(len(text), work)
        if isinstance(program, _QueryProgram) and password_offset(text) is None:
            _programs.keep(key, program)
    return program


def _require_short(text: str, limits: LimitConfig) -> None:
    if len(text) > (most := limits.cypher_characters_max):
        detail = f"a statement may have at most {most} characters: send data as parameters"
        raise TooLarge.beyond("cypher_characters_max", most, detail)


async def run_fragment(
    request: FragmentRequest,
    store: Store,
    functions: FunctionContext,
    governor: ResourceGovernor,
    limits: LimitConfig,
) -> FragmentAnswer:
    """Run a piece for the coordinator of a statement. Raises CacheFailed without the cache."""
    if limits.row_order == "created":  # its logical plans differ from the coordinator's
        return FragmentAnswer("declined")
    try:
        program = await prepare(request.text, limits, functions.database)
    except (CypherError, TooLarge):  # the coordinator has other procedures, or higher limits
        return FragmentAnswer("declined")
    if not isinstance(program, _QueryProgram):
        raise InvalidRequest("only a query has a fragment")
    program = await program.keeping(program.sites, functions.database)
    parameters = decode_parameters(request.parameters)
    run = ExecutionContext(store, parameters, functions, governor, limits)
    try:
        return await (await program.specialized(run)).run_piece(request, run)
    except CypherError as error:
        return FragmentAnswer(Failure.of(error))
    except TooLarge as error:
        if not _exceeds_memory(error):
            raise
        return FragmentAnswer("too large")  # a partial state may be larger than the merged one
    finally:
        run.close()


def _exceeds_memory(error: TooLarge) -> bool:
    return error.extra.get("name") == "cypher_memory_bytes_max"


def review_of(program: Program) -> Review:
    return program.review if isinstance(program, _REVIEWED) else NOTHING_TO_REVIEW


def _program(
    text: str,
    limits: LimitConfig,
    literals: Literals | None = None,
    kept: Collection[int] = (),
    *,
    dynamic: DynamicOrder | None = None,
) -> Program:
    statement = parse(text, limits.cypher_tokens_max)
    arguments = partial(_QueryProgram, text, mode="run", limits=limits)
    program: _QueryProgram | SchemaProgram | AdministrationProgram
    if isinstance(statement.body, Query):
        program = _QueryProgram(
            text, statement.body, statement.mode, limits, literals, kept, dynamic=dynamic
        )
    elif isinstance(statement.body, Administration):
        program = AdministrationProgram(statement.body, statement.mode, arguments)
    else:
        program = SchemaProgram(statement.body, statement.mode, arguments)
    program.fingerprint = fingerprint_of(literals.fingerprint if literals else text)
    info = program._info if isinstance(program, _QueryProgram) else None
    program.review = review_preamble(program.review, statement, text, info)
    if statement.use or statement.inner_use:
        needs = program.requirements._replace(use=statement.use, inner_use=statement.inner_use)
        program.requirements = needs
        if statement.use:
            needs.database_in(statement.use)  # refuses a graph statement on `system`
    return program


def _privileges(info: StatementInfo, mode: str) -> set[str]:
    """A plan shows estimates of the graph, so ``EXPLAIN`` reads. As in Neo4j, even ``RETURN 1``
    needs a database."""
    privileges = {"access"} if info.privileges is None else set(info.privileges)
    if info.graphs:
        privileges |= {"access", "match"}
    if info.has_updates or info.reads_files:
        privileges |= {"access", "write"}
    if mode == "profile" and "match" in privileges:  # its counters include hidden data
        privileges.add("read")
    return privileges & {"access", "match", "read"} if mode == "explain" else privileges


async def _in_thread_if_long(characters: int, work: Callable[[], T]) -> T:
    if characters <= LONG_CHARACTERS:
        return work()
    return await asyncio.get_running_loop().run_in_executor(_THREAD, work)


async def _as_batches(rows: Rows) -> AsyncGenerator[Rows, None]:
    if rows:
        yield rows


class _QueryProgram:
    """A prepared query: its logical plan and its latest physical plans."""

    fingerprint = ""
    """Empty for the arguments of a command."""

    def __init__(
        self,
        text: str,
        query: Query,
        mode: str,
        limits: LimitConfig,
        literals: Literals | None = None,
        kept: Collection[int] = (),
        *,
        dynamic: DynamicOrder | None = None,
    ) -> None:
        self.text = text
        """The text that was parsed. In a copy it is the template's."""
        self.sites: Sites = literals.lift(query, kept) if literals else {}
        self.is_template = bool(self.sites) and mode == "run"  # a shown plan quotes its text
        self._literals = self._parsed_literals = literals if self.sites else None
        self._lifted = literals.parameters(self.sites) if literals else {}
        self._kept = kept
        self._searched = {} if kept else {at: key for at, key in self.sites.items() if key}
        self._skewed: list[tuple[GraphStatistics | None, tuple[int, ...]]] = [(None, ())]
        """The sites with skewed properties, by the latest statistics. All copies share the list."""
        parsed = len(text) - (literals.characters(self.sites) if literals else 0)
        self.size = max(parsed + (len(text) - parsed) // _LIFTED_DIVISOR, _CHARACTERS_MIN)
        self.limits = limits
        self._mode = mode
        self._dynamic = dynamic
        """None unless it is the statement of a procedure."""
        self._bind(query)
        self._runs_algorithm = any(it.name.startswith(_ALGORITHMS) for it in self._info.procedures)
        self.columns = tuple(self._query.columns)
        self.review = review(query, self._info, text)
        starts_with_only_write = self._query.writes and self._starts_with_only_write()
        self.node_usage = node_usage(self._query, self._info)
        self.traits = Traits(
            bool(self._info.graphs or self._info.procedures),
            self._info.summarizes,
            self._info.merges,
        )
        self._rewrite(Assumptions())
        self.traits = self.traits._replace(
            uses_positions=self._info.uses_positions, unsorted=self._info.unsorted_result
        )
        self._syntax = None if self._folder is None else query
        self._specialized: dict[Hashable, _QueryProgram] = {}
        """The variants by their answers. All copies and variants share the dictionary."""
        self.access: Access = "write" if self._query.writes and mode != "explain" else "read"
        self.in_transactions = self._info.writes_in_transactions > 0 and mode != "explain"
        self.reads_files = self._info.reads_files and mode != "explain"
        batching = sum(it.in_transactions for it in self._info.procedures)
        self.requirements = Requirements.of(_privileges(self._info, mode))
        self.is_autonomous = self.in_transactions and batching == self._info.writes_in_transactions
        self.may_batch = self.in_transactions or (self.access == "write" and starts_with_only_write)

    def _bind(self, query: Query) -> None:
        self._query, self._info = bind_statement(query)
        if self._dynamic is not None:
            self._info.has_element_parameters, self._info.order = True, self._dynamic

    def _rewrite(self, known: Assumptions) -> None:
        rewrite(self._query, self._info, known, sorts_pages=self.limits.row_order == "any")
        self._answers, self._folder = known.answers, Folder(known.open) if known.open else None
        self._labels, self._types = sorted(self._info.labels), sorted(self._info.types)
        self._planned: dict[Hashable, tuple[PlanBasis, Plan]] = {}
        """The latest plans: for the cache, for the store by level of statistics, and by anchor."""
        self._splits: list[Split | None] = []

    async def specialized(self, run: ExecutionContext) -> _QueryProgram:
        """Return the variant that may assume what the parameters of ``run`` answer."""
        program = self
        while program._folder is not None:  # answers may raise further questions
            answers = {**program._answers, **program._folder.answers(run)}
            if (variant := self._specialized.get(key := tuple(answers.values()))) is None:
                variant = await self._planning(partial(self._rewritten_with, answers))
                if len(self._specialized) >= _SPECIALIZED_MAX:
                    del self._specialized[next(iter(self._specialized))]
                self._specialized[key] = variant
            program = variant
        if program._literals is not self._literals:
            program = copy(program)
            program._literals, program._lifted = self._literals, self._lifted
        return program

    def _rewritten_with(self, answers: dict[Question, Answer]) -> _QueryProgram:
        assert self._syntax is not None
        variant = copy(self)
        variant._bind(self._syntax)
        variant._rewrite(Assumptions(answers))
        return variant

    def _starts_with_only_write(self) -> bool:
        """Test for a leading procedure that may batch. No row then has an outdated element."""
        branch, *others = self._query.branches
        first = branch[0] if branch else None
        is_leading = isinstance(first, CallProcedure) and first.procedure.may_batch
        return is_leading and not others and self._info.writes == 1

    @property
    def is_current(self) -> bool:
        return all(PROCEDURES.get(it.name) is it for it in self._info.procedures)

    def copy_for(self, literals: Literals) -> _QueryProgram:
        """Return the program of a text that has the key of this template."""
        program = copy(self)
        program._literals, program._lifted = literals, literals.parameters(self.sites)
        program.size += literals.characters(self.sites) // _LIFTED_DIVISOR
        program.review = self.review.moved(literals.text, program._own_offset)
        return program

    def _own_offset(self, offset: int) -> int:
        own, parsed = self._literals, self._parsed_literals
        return own.offset_from(parsed, offset) if own and parsed else offset

    async def keeping(self, kept: Collection[int], database: str) -> _QueryProgram:
        """Return a program of the same text, in which the literals ``kept`` are not lifted."""
        if self._literals is None:
            return self
        if variant := _programs.find(
            key := (database, self._literals.text, *self._kept, *kept), self.limits
        ):
            return variant
        all_kept = dict.fromkeys((*self._kept, *kept))
        program = await _from_template(self._literals, self.limits, database, all_kept)
        assert isinstance(program, _QueryProgram)
        _programs.keep(key, program)
        return program

    def _skewed_sites(self, stats: GraphStatistics) -> tuple[int, ...]:
        """Return the sites whose values matter to the estimates."""
        if self._skewed[0][0] != stats:
            keys = {key for key in set(self._searched.values()) if is_skewed(stats, key)}
            self._skewed[0] = stats, tuple(at for at, key in self._searched.items() if key in keys)
        return self._skewed[0][1]

    async def run(
        self,
        store: Store,
        parameters: Mapping[str, Datum],
        function_context: FunctionContext,
        governor: ResourceGovernor,
        *,
        stream: bool = False,
    ) -> Table:
        parameters = {**parameters, **self._lifted} if self._lifted else parameters
        if self._mode != "explain":
            self._require(parameters)
        program = self
        if self._folder is not None:
            run = ExecutionContext(store, parameters, function_context, governor, self.limits)
            with closing(run):
                program = await self.specialized(run)
        return await program._run(store, parameters, function_context, governor, stream=stream)

    async def _run(
        self,
        store: Store,
        parameters: Mapping[str, Datum],
        function_context: FunctionContext,
        governor: ResourceGovernor,
        *,
        stream: bool,
    ) -> Table:
        async def run_keeping(kept: Collection[int]) -> Table:
            program = await self.keeping(kept, function_context.database)
            return await program.run(store, parameters, function_context, governor, stream=stream)

        columns = list(self.columns)
        stats = await self._statistics(store)
        if self._searched and stats and (skewed := self._skewed_sites(stats)):
            return await run_keeping(skewed)
        if self._mode == "explain":
            return await self._explain(store, stats, parameters) or await run_keeping(self.sites)
        plan = await self._plan(stats)
        stream = stream and self.access == "read" and bool(columns)
        bounds = (
            governor.for_algorithm(self.limits) if self._runs_algorithm else (governor, self.limits)
        )
        start = partial(ExecutionContext, store, parameters, function_context, *bounds)
        run, may_scatter = start(), True
        cost = await self._cost_for_cache(store, stats, plan)
        overlaid = await self._overlaid(store, stats, plan) if plan.savings else ()
        view = None if cost is None else await store.columns(cost, plan.properties, run.spend)
        if view is None and self.limits.row_order == "any" and self._may_start_again(store):
            run.on_pause = Reconsideration(store, plan.properties)
            try:
                return await self._first_part(plan, run, columns, stream=stream)
            except CacheIsBetter as better:
                store.renew_scan_budget()
                run, cost = start(), better.cost
                view = await store.columns(cost, plan.properties, run.spend)
        while view is not None and cost is not None:
            budget = view.generation.file.budget
            view.limit_batches(run.batch_rows)
            run.view, run.store = view, CachedStore(store, view)
            split = None
            if may_scatter and view.generation.held is not None and view is view.snapshot:
                run.store_cost = max(cost, 0.0)
                split = self._split_at(cost + plan.spared_cost)
            if split and self.sites:  # a fragment is sent as text, which must be this statement's
                run.close()
                return await run_keeping(self.sites)
            cached_plan = await self._cached_plan(store, stats, split, overlaid)
            try:
                return await self._first_part(cached_plan, run, columns, stream=stream)
            except CacheFailed:
                if run.view is None:  # a procedure has failed, after the statement began to write
                    raise
                budget.count_fallback()
                run, cost = start(), None
            except TooLarge as error:
                is_distributed = (await self._variant(cached_plan, parameters)).is_distributed
                if run.view is None or not (is_distributed and _exceeds_memory(error)):
                    raise
                run, may_scatter = start(), False  # received rows take more memory than cached ones
                view = await store.columns(cost, plan.properties, run.spend)
        if overlaid:
            plan = await self._cached_plan(store, stats, None, overlaid, cached=False)
        return await self._first_part(plan, run, columns, stream=stream)

    def _may_start_again(self, store: Store) -> bool:
        is_pure = not (self._query.writes or self._info.procedures or self._info.reads_files)
        return is_pure and self._info.graphs > 0 and not isinstance(store, CachedStore)

    async def _explain(
        self, store: Store, stats: GraphStatistics | None, parameters: Mapping[str, Datum]
    ) -> Table | None:
        """Return None if the statement would run without lifted literals."""
        columns = list(self.columns)
        plan = await self._plan(stats)
        overlaid = await self._overlaid(store, stats, plan)
        if (cost := await self._cost_for_cache(store, stats, plan)) is not None:
            may_scatter = store.is_sharded and not (
                store.is_restricted or store.wants_overlay(math.inf)
            )
            split = self._split_at(cost + plan.spared_cost) if may_scatter else None
            if split and self.sites:
                return None
            plan = await self._cached_plan(store, stats, split, overlaid)
        elif overlaid:
            plan = await self._cached_plan(store, stats, None, overlaid, cached=False)
        plan = await self._variant(plan, parameters)
        servers = store.fragment_servers().preferred() if plan.is_distributed else ()
        return Table(
            columns=columns,
            rows=[],
            plan=explained(plan.pipeline, columns, servers=servers),
            explained_access="write" if self._query.writes else "read",
        )

    @property
    def _split(self) -> Split | None:
        if not self._splits:
            self._splits.append(split_of(self._query, self._info))
        return self._splits[0]

    def _split_at(self, cost: float) -> Split | None:
        return self._split if max(cost, 0) >= SCATTERED_COST_MIN else None

    async def run_piece(self, request: FragmentRequest, run: ExecutionContext) -> FragmentAnswer:
        store, split = run.store, self._split
        if split is None or request.anchor not in split.candidates:
            raise InvalidRequest("the statement has no such fragment")
        self._require(run.parameters)
        stats = await store.graph_stats(self._labels, self._types)
        stats = stats._replace(cached=store.cache_statistics())
        planned = self._planned.get(request.anchor)
        if planned is None or planned[0].accepted != stats:
            work = partial(plan_fragment, self._query, self._info, self.text)
            work = partial(work, split=split, anchor=request.anchor)
            planned = await self._replan_if_stale(request.anchor, stats, work)
        plan = await self._variant(planned[1], run.parameters)
        if (view := await store.columns(request.cost, plan.properties, run.spend)) is None:
            raise NoRoom("the column cache is not ready")
        view.limit_batches(run.batch_rows)
        run.view, run.store = view, CachedStore(store, view)
        run.piece, run.profile = request.piece, {} if request.is_profiled else None
        answer = await answer_of(plan.pipeline, run, plan.width, split.outputs, request.bytes_max)
        if run.profile is not None:
            answer = replace(answer, plan=encoded_steps(plan.pipeline, run.profile, view.gathered))
        return replace(answer, scanned=store.scanned)

    async def _first_part(
        self, plan: Plan, run: ExecutionContext, columns: list[str], *, stream: bool
    ) -> Table:
        run.prepare = _prepare_dynamic
        plan = await self._variant(plan, run.parameters)
        if (usage := run.store.usage) is not None and usage.fingerprint == self.fingerprint:
            usage.merge_keys = self._info.merge_keys
            if not plan.outline:
                plan.outline = await self._planning(partial(outline_of, plan.pipeline))
            usage.plan = plan.outline
        parts = self._execute(plan, run, columns, stream=stream)
        table = await anext(parts)
        run.on_pause = None  # a row may have reached the client
        if table.has_more:
            return replace(table, rest=parts)
        await anext(parts, None)
        return table

    async def _execute(
        self, plan: Plan, run: ExecutionContext, columns: list[str], *, stream: bool
    ) -> AsyncGenerator[Table, None]:
        """Yield the parts of the result. Without ``stream`` there is only one."""
        run.profile = {} if self._mode == "profile" else None
        slots = list(self._query.columns.values())
        if self._info.position_slot is not None:
            slots.append(self._info.position_slot)
        result = ResultBuffer(run, len(slots), may_be_cut=self.access == "read")
        gathered = None if run.view is None else run.view.gathered
        shown = plan.pipeline

        def part(*, has_more: bool) -> Table:
            rows, size, memory = result.take()
            steps = None
            if run.profile is not None:
                steps = explained(shown, columns, run.profile, result.taken, gathered=gathered)
            return Table(
                columns=columns,
                rows=rows,
                bound=result.bound,
                plan=steps,
                size_bytes=size,
                memory=memory,
                has_more=has_more,
                notifications=[UNSTABLE_PAGE] if run.has_unstable_page else (),
            )

        try:
            shown, batches = await self._started(plan, run, slots)
            async with aclosing(batches):
                async for batch in batches:
                    if stream:
                        left = batch
                        while left := await result.fill(left):
                            if run.view is not None and not run.view.is_streaming:
                                await run.view.begin_streaming()
                            yield part(has_more=True)
                    elif columns and not await result.add(batch):
                        break
        except CypherError as error:
            error.offset = error.offset and self._own_offset(error.offset)
            raise
        except NoRoom as error:
            if run.view is None or not run.view.is_streaming:
                raise
            raise run.view.generation.file.budget.refusal() from error
        else:
            last = part(has_more=False)
        finally:
            result.take()  # the traceback of a refusal must not keep the rows
            run.close()
        yield last

    async def _started(
        self, plan: Plan, run: ExecutionContext, slots: list[int]
    ) -> tuple[Pipeline, AsyncGenerator[Rows, None]]:
        """Run the compiled plan, or else its operators. Return the plan to show, and the rows."""
        if run.view is not None and not self._query.writes:
            if (compiled := plan.compiled) is None:
                compiled = plan.compiled = CompiledRead(plan.pipeline, slots, self.fingerprint)
            if (rows := await compiled.rows(run)) is not None:
                if (usage := run.store.usage) is not None and usage.fingerprint == self.fingerprint:
                    compiled.outline = compiled.outline or outline_of(compiled.pipeline)
                    usage.plan = compiled.outline
                return compiled.pipeline, _as_batches(rows)
        return plan.pipeline, flow(plan.pipeline, run, [[None] * plan.width], slots)

    def _require(self, parameters: Mapping[str, Datum]) -> None:
        for name, offset in self._info.parameters.items():
            if name not in parameters:
                missing = ", ".join(key for key in self._info.parameters if key not in parameters)
                raise CypherError(
                    "ParameterMissing",
                    "MissingParameter",
                    f"the parameter ${name} was not given",
                    phase=COMPILE_TIME,
                    offset=self._own_offset(offset),
                ).worded(f"Expected parameter(s): {missing:.256}")

    async def _statistics(self, store: Store) -> GraphStatistics | None:
        may_be_cached = self._info.graphs > 0 and not self._query.writes
        if self._info.has_choices or may_be_cached or self._mode != "run":
            return await store.graph_stats(self._labels, self._types)
        return None

    async def _cost_for_cache(
        self, store: Store, stats: GraphStatistics | None, plan: Plan
    ) -> float | None:
        """Return the cost that the cache would save, or None if it should not be tried."""
        if isinstance(store, CachedStore):  # dynamic Cypher shares the view of its caller
            return None
        if self.limits.row_order == "created":  # only the store knows that order
            return None
        if not self._query.writes:
            is_wanted = store.wants_columns(plan.cost) or store.wants_overlay(plan.cost)
            return plan.cost if is_wanted else None
        if stats is None and plan.cost > 0 and store.wants_cached_prefix(math.inf):
            plan = await self._estimated(store)
        return plan.cost if store.wants_cached_prefix(plan.cost) else None

    async def _overlaid(
        self, store: Store, stats: GraphStatistics | None, plan: Plan
    ) -> tuple[int, ...]:
        """Return the phases after a write that should try the cache."""
        if stats is None and max(plan.savings.values()) > 0 and store.wants_cached_prefix(math.inf):
            plan = await self._estimated(store)
        savings = plan.savings.items()
        return tuple(phase for phase, saving in savings if store.wants_cached_prefix(saving))

    async def _estimated(self, store: Store) -> Plan:
        """Plan a write that may scan. The indexes alone show a lookup by key, without samples."""
        indexes = store.ready_indexes([*self._labels, *self._types])
        plan = await self._plan(GraphStatistics({}, {}, indexes))
        if max((plan.cost, *plan.savings.values())) > 0:
            plan = await self._plan(await store.graph_stats(self._labels, self._types))
        return plan

    async def _cached_plan(
        self,
        store: Store,
        stats: GraphStatistics | None,
        split: Split | None,
        overlaid: tuple[int, ...],
        *,
        cached: bool = True,
    ) -> Plan:
        stats = stats or await store.graph_stats(self._labels, self._types)
        stats = stats._replace(cached=store.cache_statistics())
        return await self._plan(stats, cached=cached, split=split, overlaid=overlaid)

    async def _plan(
        self,
        stats: GraphStatistics | None,
        *,
        cached: bool = False,
        split: Split | None = None,
        overlaid: tuple[int, ...] = (),
    ) -> Plan:
        """Return a plan for these statistics: the same object until it is stale."""
        key = cached, split is None, stats and (bool(stats.nodes), stats.is_restricted), overlaid
        planned = self._planned.get(key)
        if planned is None or planned[0].accepted != stats:
            work = partial(plan_statement, self._query, self._info, self.text)
            work = partial(work, cached=cached, split=split, overlaid=overlaid)
            planned = await self._replan_if_stale(key, stats, work)
        return planned[1]

    async def _replan_if_stale(
        self,
        key: Hashable,
        stats: GraphStatistics | None,
        plan: Callable[[GraphStatistics | None], Plan],
    ) -> tuple[PlanBasis, Plan]:
        def work() -> tuple[PlanBasis, Plan]:
            planned = self._planned.get(key)
            if planned is None or not planned[0].revalidate(stats):
                basis = PlanBasis(stats)
                planned = self._planned[key] = basis, with_variants(plan, basis.recording)
            return planned

        return await self._planning(work)

    def _planning(self, work: Callable[[], T]) -> Awaitable[T]:
        return _in_thread_if_long(len(self.text) + _CHARACTERS_PER_PAIR * self._info.pairs, work)

    async def _variant(self, plan: Plan, parameters: Mapping[str, Datum]) -> Plan:
        if plan.variants is None:
            return plan
        return await plan.variants.choose(parameters, self._planning) or plan


class _ProgramCache:
    """LRU cache of programs, keyed by database and statement text."""

    def __init__(self) -> None:
        self._by_text: OrderedDict[Hashable, _QueryProgram] = OrderedDict()
        self._characters = 0

    @cached_property
    def templates(self) -> _ProgramCache:
        """Templates by shape and by key. They are kept apart, so that their copies evict none."""
        return _ProgramCache()

    def find(self, key: Hashable, limits: LimitConfig) -> _QueryProgram | None:
        program = self._by_text.get(key)
        if program is None or not program.is_current:
            return None
        self._by_text.move_to_end(key)
        return program if program.limits is limits or program.limits == limits else None

    def keep(self, key: Hashable, program: _QueryProgram) -> None:
        replaced = self._by_text.pop(key, None)
        self._characters += program.size - (replaced.size if replaced else 0)
        self._by_text[key] = program
        while self._characters > _CACHED_CHARACTERS_MAX and len(self._by_text) > 1:
            _, oldest = self._by_text.popitem(last=False)
            self._characters -= oldest.size


_REVIEWED: Final = (_QueryProgram, SchemaProgram, AdministrationProgram)
_programs: Final = _ProgramCache()
