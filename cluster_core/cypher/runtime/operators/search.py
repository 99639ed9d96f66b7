"""The operator of a ``SEARCH`` whose pattern filters it: gives the procedure the pattern's matches.

The procedure decides how many to collect, and which hits to test (``procedures/best_matches.py``).
"""

from collections.abc import AsyncGenerator, Iterable, Sequence
from collections.abc import Set as AbstractSet
from contextlib import aclosing
from dataclasses import dataclass, field
from typing import Final, NamedTuple, cast

from cluster_core.cypher.procedures import Pages
from cluster_core.cypher.runtime.batches import RowBatch
from cluster_core.cypher.runtime.context import BATCH, ExecutionContext, Keep, Row
from cluster_core.cypher.runtime.operators.procedure_calls import ProcedureCall, ProcedureInvocation
from cluster_core.cypher.runtime.pipeline import Pipeline, Subplan, flow_batches
from cluster_core.cypher.runtime.vectors import Nodes, Vector
from cluster_core.cypher.values import Datum, Element, identity_of

__all__ = ["FilteredSearch", "SearchPattern"]

_IDENTITY_BYTES: Final = 100
_IDENTITIES_PER_WORK: Final = 4
_CACHED_PER_TEST: Final = 32
_STORED_PER_TEST: Final = 2


class SearchPattern(NamedTuple):
    """The pattern of a ``SEARCH``, planned in both directions."""

    candidates: Subplan
    candidate_slot: int
    test: Pipeline
    """Keeps the rows whose hit matches. It is empty if the element was bound before the search."""
    expects_many: bool
    has_only_labels: bool
    is_shared: bool
    """All input rows have the same candidates."""


@dataclass
class _Collected:
    """The candidates that are known so far."""

    identities: set[bytes] = field(default_factory=set)
    is_complete: bool = False


@dataclass(kw_only=True)
class FilteredSearch(ProcedureCall):
    pattern: SearchPattern
    _shared: _Collected = field(default_factory=_Collected)

    async def _started(
        self, call: ProcedureInvocation, row: Row, arguments: Sequence[Datum] | None
    ) -> Pages:
        if arguments is None:
            arguments = [await argument.value(self.run, row) for argument in self.arguments]
        return self._pages(call, row, arguments)

    async def _pages(self, call: ProcedureInvocation, row: Row, given: Sequence[Datum]) -> Pages:
        pattern, hit_slot = self.pattern, {index: slot for slot, index in self.yields}.get(0)
        is_shared = pattern.is_shared
        collected, keep = (self._shared, self.keep) if is_shared else (_Collected(), call.keep)
        matches = _Matches(self.run, pattern, row, hit_slot, collected, keep)
        pages = cast("Pages", self.procedure.body(call, *given, matches))
        async with aclosing(matches), aclosing(pages):
            async for page in pages:
                yield page


class _Matches:
    """Implements :class:`~cluster_core.cypher.procedures.best_matches.Matches`."""

    def __init__(
        self,
        run: ExecutionContext,
        pattern: SearchPattern,
        row: Row,
        hit_slot: int | None,
        collected: _Collected,
        keep: Keep,
    ) -> None:
        self.are_many: Final = pattern.expects_many
        self.may_be_all: Final = pattern.has_only_labels
        self.per_test: Final = _STORED_PER_TEST if run.view is None else _CACHED_PER_TEST
        self._run, self._pattern, self._row, self._hit_slot = run, pattern, row, hit_slot
        self._collected, self._keep = collected, keep
        self._found = self._candidates()

    async def aclose(self) -> None:
        await self._found.aclose()

    async def collect(self, count_max: int) -> AbstractSet[bytes] | None:
        collected, identities = self._collected, self._collected.identities
        while not collected.is_complete and (before := len(identities)) <= count_max:
            found = await anext(self._found, None)
            collected.is_complete = found is None
            identities.update(found or ())
            self._keep(_IDENTITY_BYTES * (len(identities) - before))
        return identities if len(identities) <= count_max else None

    async def _candidates(self) -> AsyncGenerator[Iterable[bytes]]:
        run, pattern = self._run, self._pattern
        async with aclosing(pattern.candidates.flow(run, RowBatch([self._row]))) as batches:
            async for batch in batches:
                for part in batch.slices(BATCH):
                    yield _identities(part.column(pattern.candidate_slot))
                    await run.spend(len(part) // _IDENTITIES_PER_WORK)

    async def among(self, elements: list[Element]) -> AbstractSet[bytes]:
        if self._collected.is_complete:
            return self._collected.identities
        slot, passed = self._hit_slot, set[bytes]()
        assert slot is not None
        rows = RowBatch([[*self._row[:slot], it, *self._row[slot + 1 :]] for it in elements])
        async with aclosing(flow_batches(self._pattern.test, self._run, rows)) as batches:
            async for batch in batches:
                passed.update(_identities(batch.column(slot)))
        return passed


def _identities(elements: Vector) -> Iterable[bytes]:
    if type(elements) is Nodes and elements.view.snapshot is elements.view:
        return elements.table.ids(elements.codes)  # without an object for each node
    return map(identity_of, elements.values())
