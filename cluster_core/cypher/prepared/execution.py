"""Execution of a prepared query on the chosen engine (``engine_choice.py``).

Until it has sent a row or begun to write, a run may start again:

- on the cache, if it turns out to be long on the store,
- on the store, if the cache fails, and
- without fragments, if their rows exceed its memory.
"""

import math
from collections.abc import AsyncGenerator, Callable, Mapping
from contextlib import aclosing
from functools import partial

from msgspec import Struct
from msgspec.structs import replace

from cluster_core.columns.files.data_file import CacheFailed, NoRoom
from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.explain import encoded_steps, explained, outline_of
from cluster_core.cypher.fragments import FragmentAnswer, FragmentRequest
from cluster_core.cypher.notifications import UNSTABLE_PAGE
from cluster_core.cypher.planner.queries import Plan
from cluster_core.cypher.prepared.engine_choice import EngineChoice
from cluster_core.cypher.prepared.query import PreparedQuery
from cluster_core.cypher.prepared.variants import Variant
from cluster_core.cypher.runtime.cached.fragments import answer_of
from cluster_core.cypher.runtime.cached.reconsideration import CacheIsBetter, Reconsideration
from cluster_core.cypher.runtime.cached.store import CachedStore
from cluster_core.cypher.runtime.compiled.tiering import CompiledRead
from cluster_core.cypher.runtime.context import ExecutionContext, Rows
from cluster_core.cypher.runtime.pipeline import Pipeline, flow
from cluster_core.cypher.runtime.result import ResultBuffer
from cluster_core.cypher.statements import Access, Streaming, Table
from cluster_core.cypher.values import Datum
from cluster_core.errors import InvalidRequest, TooLarge

__all__ = ["Execution", "exceeds_memory", "run_piece"]


class Execution(Struct):
    """One run of a query, or its explanation.

    Both return None if there would be a fragment, but the query has lifted literals. A fragment is
    sent as text, which must be the statement's own.
    """

    query: PreparedQuery
    variant: Variant
    stream: Streaming

    async def explain(self, choice: EngineChoice, parameters: Mapping[str, Datum]) -> Table | None:
        store, columns = choice.store, list(self.query.columns)
        is_plain = not (store.is_restricted or store.wants_overlay(math.inf))
        split = choice.split() if store.is_sharded and is_plain else None
        if split and self.query.sites:
            return None
        plan = await choice.plan(cached=choice.cost is not None, split=split)
        plan = await self.variant.for_parameters(plan, parameters)
        servers = store.fragment_servers().preferred() if plan.is_distributed else ()
        steps = explained(plan.pipeline, columns, servers=servers)
        access: Access = "write" if self.variant.query.writes else "read"
        return Table(columns=columns, rows=[], plan=steps, explained_access=access)

    async def run(
        self, choice: EngineChoice, start: Callable[[], ExecutionContext]
    ) -> Table | None:
        """``start`` returns the context for an attempt."""
        store, names, run = choice.store, choice.store_plan.properties, start()
        view = None if choice.cost is None else await store.columns(choice.cost, names, run.spend)
        if view is None and choice.may_reconsider:
            run.on_pause = Reconsideration(store, names)
            try:
                return await self._first_part(choice.store_plan, run)
            except CacheIsBetter as better:
                store.renew_scan_budget()
                run, choice.cost = start(), better.cost
                view = await store.columns(choice.cost, names, run.spend)
        may_scatter = True
        while view is not None and choice.cost is not None:
            budget, split = view.generation.file.budget, None
            view.limit_batches(run.batch_rows)
            run.view, run.store = view, CachedStore(store, view)
            if may_scatter and view.generation.held is not None and view is view.snapshot:
                run.store_cost, split = max(choice.cost, 0.0), choice.split()
            if split and self.query.sites:
                run.close()
                return None
            plan = await choice.plan(cached=True, split=split)
            try:
                return await self._first_part(plan, run)
            except CacheFailed:
                if run.view is None:  # a procedure has failed, after the statement began to write
                    raise
                budget.count_fallback()
                run, view = start(), None
            except TooLarge as error:
                plan = await self.variant.for_parameters(plan, run.parameters)
                if run.view is None or not (plan.is_distributed and exceeds_memory(error)):
                    raise
                run, may_scatter = start(), False  # received rows take more memory than cached ones
                view = await store.columns(choice.cost, names, run.spend)
        return await self._first_part(await choice.plan(cached=False), run)

    async def _first_part(self, plan: Plan, run: ExecutionContext) -> Table:
        plan = await self.variant.for_parameters(plan, run.parameters)
        if (usage := run.store.usage) is not None and usage.fingerprint == self.query.fingerprint:
            usage.merge_keys = self.variant.info.merge_keys
            if not plan.outline:
                plan.outline = await self.variant.planning(partial(outline_of, plan.pipeline))
            usage.plan = plan.outline
        parts = self._execute(plan, run)
        table = await anext(parts)
        run.on_pause = None  # a row may have reached the client
        if table.has_more:
            return replace(table, rest=parts)
        await anext(parts, None)
        return table

    async def _execute(self, plan: Plan, run: ExecutionContext) -> AsyncGenerator[Table]:
        """Yield the parts of the result. Without ``stream`` there is only one."""
        run.profile = {} if self.query.mode == "profile" else None
        slots = list(self.variant.query.columns.values())
        if self.variant.info.position_slot is not None:
            slots.append(self.variant.info.position_slot)
        result = ResultBuffer(run, len(slots), self.stream)
        gathered = None if run.view is None else run.view.gathered
        shown, columns = plan.pipeline, list(self.query.columns)

        def part(*, has_more: bool) -> Table:
            rows, size, memory = result.take()
            steps = None
            if run.profile is not None:
                steps = explained(shown, columns, run.profile, result.taken, gathered=gathered)
            return Table(
                columns=columns,
                rows=rows,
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
                    if self.stream:
                        left = batch
                        while left := await result.fill(left):
                            if run.view is not None and not run.view.is_streaming:
                                await run.view.begin_streaming()
                            yield part(has_more=True)
                    elif columns:
                        await result.add(batch)
        except CypherError as error:
            error.offset = error.offset and self.query.own_offset(error.offset)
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
    ) -> tuple[Pipeline, AsyncGenerator[Rows]]:
        """Run the compiled plan, or else its operators. Return the plan to show, and the rows."""
        if run.view is not None and not self.variant.query.writes:
            if (compiled := plan.compiled) is None:
                compiled = plan.compiled = CompiledRead(
                    plan.pipeline, plan.width, slots, self.query.fingerprint
                )
            if (rows := await compiled.rows(run)) is not None:
                usage = run.store.usage
                if usage is not None and usage.fingerprint == self.query.fingerprint:
                    compiled.outline = compiled.outline or outline_of(compiled.pipeline)
                    usage.plan = compiled.outline
                return compiled.pipeline, _as_batches(rows)
        return plan.pipeline, flow(plan.pipeline, run, [[None] * plan.width], slots)


async def run_piece(
    query: PreparedQuery, request: FragmentRequest, run: ExecutionContext
) -> FragmentAnswer:
    """Run a piece of the query's fragment on this server's cache."""
    store, variant = run.store, query.general
    if query.variants is not None:
        variant = await query.variants.specialize(variant, run)
    if (split := variant.split) is None or request.anchor not in split.candidates:
        raise InvalidRequest("the statement has no such fragment")
    query.require(run.parameters)
    stats = await store.graph_stats(variant.labels, variant.types)
    stats = stats._replace(cached=store.cache_statistics())
    plan = await variant.fragment_plan(stats, split, request.anchor)
    plan = await variant.for_parameters(plan, run.parameters)
    if (view := await store.columns(request.cost, plan.properties, run.spend)) is None:
        raise NoRoom("the column cache is not ready")
    view.limit_batches(run.batch_rows)
    run.view, run.store = view, CachedStore(store, view)
    run.piece, run.profile = request.piece, {} if request.is_profiled else None
    answer = await answer_of(plan.pipeline, run, plan.width, split.outputs, request.bytes_max)
    if run.profile is not None:
        answer = replace(answer, plan=encoded_steps(plan.pipeline, run.profile, view.gathered))
    return replace(answer, scanned=store.scanned)


def exceeds_memory(error: TooLarge) -> bool:
    return error.extra.get("name") == "cypher_memory_bytes_max"


async def _as_batches(rows: Rows) -> AsyncGenerator[Rows]:
    if rows:
        yield rows
