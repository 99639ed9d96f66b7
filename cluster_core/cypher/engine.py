"""Entry point of the Cypher engine: statement preparation and the plan cache.

A statement is parsed and bound once, and cached by its database and text. A text that differs from
a cached one only in lifted literals is a copy of that *template*. A copy runs another template if
its plan should depend on a value after all. ``prepared/`` plans and runs queries.
"""

from collections import OrderedDict
from collections.abc import Collection, Hashable, Mapping
from contextlib import closing
from functools import cached_property, partial
from typing import Final

from cluster_core.common.config import LimitConfig
from cluster_core.common.reports.activity import DATABASE
from cluster_core.cypher.binder.review import review_preamble
from cluster_core.cypher.commands.administration import AdministrationProgram
from cluster_core.cypher.commands.schema import SchemaProgram
from cluster_core.cypher.dynamic_order import DynamicOrder
from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.fragments import (
    Failure,
    FragmentAnswer,
    FragmentRequest,
    decode_parameters,
)
from cluster_core.cypher.functions import FunctionContext
from cluster_core.cypher.governor import ResourceGovernor
from cluster_core.cypher.masking import may_set_password
from cluster_core.cypher.parser.clauses import Administration, Query
from cluster_core.cypher.parser.fingerprints import fingerprint_of
from cluster_core.cypher.parser.literals import Literals
from cluster_core.cypher.parser.parser import parse
from cluster_core.cypher.prepared.batch_form import in_batch_form
from cluster_core.cypher.prepared.engine_choice import choose_engine
from cluster_core.cypher.prepared.execution import Execution, exceeds_memory, run_piece
from cluster_core.cypher.prepared.offloading import in_thread_if_long
from cluster_core.cypher.prepared.query import LIFTED_DIVISOR, PreparedQuery
from cluster_core.cypher.runtime.context import ExecutionContext
from cluster_core.cypher.statements import Program, Streaming, Table
from cluster_core.cypher.store import Store
from cluster_core.cypher.values import Datum
from cluster_core.errors import InvalidRequest, TooLarge

__all__ = ["prepare", "run_fragment"]

_CACHED_CHARACTERS_MAX: Final = 1 << 18
"""Total text length of the cached programs. They take about a hundred bytes per character."""


async def prepare(text: str, limits: LimitConfig, database: str = DATABASE) -> Program:
    """Return the program for ``text``, cached if possible. Raises CypherError and TooLarge.

    ``database`` is that of the session. With the text, it determines the graph that plans are for.
    """
    program: Program | None = _programs.find((database, text), limits)
    if program is None:
        _require_short(text, limits)
        is_secret, literals = may_set_password(text), None
        if not is_secret:
            scan = partial(Literals, text, limits.cypher_tokens_max)
            literals = await in_thread_if_long(len(text) // LIFTED_DIVISOR, scan)
        if literals is not None and literals.shape is not None:
            program = await _from_template(literals, limits, database, ())
        else:
            program = await in_thread_if_long(len(text), partial(_program, text, limits))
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
    program = await in_thread_if_long(len(literals.text), work)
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
        program = await in_thread_if_long(len(text), work)
        if isinstance(program, _QueryProgram) and not may_set_password(text):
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
    except CypherError, TooLarge:  # the coordinator has other procedures, or higher limits
        return FragmentAnswer("declined")
    if not isinstance(program, _QueryProgram):
        raise InvalidRequest("only a query has a fragment")
    program = await program.keeping(program.sites, functions.database)
    parameters = decode_parameters(request.parameters)
    run = ExecutionContext(store, parameters, functions, governor, limits)
    try:
        return await run_piece(program, request, run)
    except CypherError as error:
        return FragmentAnswer(Failure.of(error))
    except TooLarge as error:
        if not exceeds_memory(error):
            raise
        return FragmentAnswer("too large")  # a partial state may be larger than the merged one
    finally:
        run.close()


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
        query = statement.body
        if dynamic is not None and dynamic.batch_columns:
            query = in_batch_form(query, dynamic.batch_columns)
        program = _QueryProgram(text, query, statement.mode, limits, literals, kept, dynamic)
    elif isinstance(statement.body, Administration):
        program = AdministrationProgram(statement.body, statement.mode, arguments)
    else:
        program = SchemaProgram(statement.body, statement.mode, arguments)
    program.fingerprint = fingerprint_of(literals.fingerprint if literals else text)
    info = program.general.info if isinstance(program, _QueryProgram) else None
    program.review = review_preamble(program.review, statement, text, info)
    if statement.use or statement.inner_use:
        needs = program.requirements._replace(use=statement.use, inner_use=statement.inner_use)
        program.requirements = needs
        if statement.use:
            needs.database_in(statement.use)  # refuses a graph statement on `system`
    return program


class _QueryProgram(PreparedQuery):
    """A prepared query as a ``Program``. Its run may need other programs of the cache."""

    async def keeping(self, kept: Collection[int], database: str) -> _QueryProgram:
        """Return a program of the same text, in which the literals ``kept`` are not lifted."""
        if self.literals is None:
            return self
        kept = (*self.kept, *kept)
        if cached := _programs.find(key := (database, self.literals.text, *kept), self.limits):
            return cached
        program = await _from_template(self.literals, self.limits, database, dict.fromkeys(kept))
        assert isinstance(program, _QueryProgram)
        _programs.keep(key, program)
        return program

    async def run(
        self,
        store: Store,
        parameters: Mapping[str, Datum],
        function_context: FunctionContext,
        governor: ResourceGovernor,
        *,
        stream: Streaming = False,
    ) -> Table:
        parameters = {**parameters, **self.lifted} if self.lifted else parameters
        if self.mode != "explain":
            self.require(parameters)
        function_context.value_gate.check(parameters)
        if self.general.info.builds_vector_or_uuid:
            function_context.value_gate.require_open()
        variant, stats, bounds = self.general, None, (governor, self.limits)
        start = partial(ExecutionContext, store, parameters, function_context)
        if self.variants is not None:
            with closing(start(*bounds)) as run:
                variant = await self.variants.specialize(variant, run)
        may_be_cached = variant.info.graphs > 0 and not variant.query.writes
        if variant.info.has_choices or may_be_cached or self.mode != "run":
            stats = await store.graph_stats(variant.labels, variant.types)
        if not (skewed := self.skewed and stats and self.skewed.under(stats)):
            choice = await choose_engine(variant, store, stats, self.limits)
            stream = self.access == "read" and bool(self.columns) and stream
            execution = Execution(self, variant, stream)
            if self.mode == "explain":
                table = await execution.explain(choice, parameters)
            else:
                bounds = governor.for_algorithm(self.limits) if self.runs_algorithm else bounds
                table = await execution.run(choice, partial(start, *bounds, _prepare_dynamic))
            if table is not None:
                return table
        program = await self.keeping(skewed or self.sites, function_context.database)
        return await program.run(store, parameters, function_context, governor, stream=stream)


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


_programs: Final = _ProgramCache()
