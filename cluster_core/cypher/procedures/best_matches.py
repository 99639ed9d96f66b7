"""Pre-filtered search: the best hits of an index among the matches of a pattern.

There are two ways to find them. *Pattern first* collects the matching elements, the *candidates*,
and searches among those; it is exact and fast if they are few. *Index first* tests the best hits of
the whole index against the pattern; it ends soon if the candidates are many. Their number is not
known beforehand, so the two take turns with growing budgets, and the first to finish gives the
answer. That costs a small multiple of the better way.
"""

from collections.abc import AsyncGenerator, Callable
from collections.abc import Set as AbstractSet
from contextlib import aclosing
from operator import itemgetter
from typing import Final, Protocol, TypeAlias

from cluster_core.common.scheduling.time_slice import in_slices
from cluster_core.cypher.store import IndexQuery
from cluster_core.cypher.values import Element, identity_of
from cluster_core.search.conditions import FEW_CANDIDATES

__all__ = ["Hit", "Matches", "best_matches"]

Hit: TypeAlias = tuple[Element, float]
_Pages: TypeAlias = AsyncGenerator[list[Hit]]
_Search: TypeAlias = Callable[[IndexQuery], _Pages]

_OVERFETCH: Final = 3
_SPARE_HITS: Final = 2
"""With these, the first hits nearly always suffice for a pattern that keeps half of the index."""
_GROWTH: Final = 4
_HELD_HITS_MAX: Final = 1_000
"""More are passed on before the search has ended, because their records may be loaded."""
_IDENTITIES_PER_TURN: Final = 10_000


class Matches(Protocol):
    """The elements that a pattern binds to the searched variable, for one input row."""

    @property
    def are_many(self) -> bool:
        """They are expected to be too many to collect."""

    @property
    def may_be_all(self) -> bool:
        """The pattern tests only labels, which the index is likely to imply."""

    @property
    def per_test(self) -> int:
        """The number that can be collected in the time that finding and testing a hit takes."""

    async def collect(self, count_max: int) -> AbstractSet[bytes] | None:
        """Return their identities, or None if there are more. A later call continues this one."""

    async def among(self, elements: list[Element]) -> AbstractSet[bytes]:
        """Return the identities of those ``elements`` that match."""


async def best_matches(search: _Search, query: IndexQuery, matches: Matches) -> _Pages:
    """Yield pages of the hits of ``query`` that are among ``matches``, best first."""
    assert query.limit
    skip = query.skip
    async with aclosing(_Race(search, query, skip + query.limit, matches).pages()) as pages:
        async for page in pages:
            yield page[skip:]
            skip = max(skip - len(page), 0)


class _Race:
    """One search for the best ``wanted`` matches."""

    def __init__(self, search: _Search, query: IndexQuery, wanted: int, matches: Matches) -> None:
        self._search, self._query, self._matches = search, query._replace(skip=0), matches
        self._wanted = wanted
        """The number of hits that are still to be passed on."""
        self._tested: set[bytes] = set()
        self._held: list[Hit] = []
        """The hits that have passed their test, but were not passed on yet."""
        self._given: set[bytes] = set()

    async def pages(self) -> _Pages:
        matches = self._matches
        count = self._wanted if matches.may_be_all else _OVERFETCH * self._wanted + _SPARE_HITS
        is_index_first = matches.are_many or matches.may_be_all
        candidates = None if is_index_first else await matches.collect(max(FEW_CANDIDATES, count))
        while candidates is None:
            async with aclosing(self._index_first(count)) as pages:
                async for page in pages:
                    yield page
            if not self._wanted:
                return
            count *= _GROWTH
            candidates = await matches.collect(count * matches.per_test)
        query = self._query._replace(limit=self._wanted, among=await self._not_given(candidates))
        async with aclosing(self._search(query)) as pages:
            async for page in pages:
                yield page

    async def _index_first(self, count: int) -> _Pages:
        """Test the best ``count`` hits. If they settle the search, no more are wanted."""
        missing = count
        async with aclosing(self._search(self._query._replace(limit=count))) as pages:
            async for page in pages:
                missing -= len(page)
                await self._test(page)
                if len(self._held) >= min(self._wanted, _HELD_HITS_MAX):
                    yield self._take()
                if not self._wanted:
                    return
        if missing:  # the index has no more
            yield self._take()
            self._wanted = 0

    async def _test(self, page: list[Hit]) -> None:
        new = {identity_of(hit[0]): hit for hit in page if identity_of(hit[0]) not in self._tested}
        if new:
            self._tested.update(new)
            passed = await self._matches.among([element for element, _ in new.values()])
            self._held += [hit for identity, hit in new.items() if identity in passed]

    def _take(self) -> list[Hit]:
        """A wider search may have found better hits than an earlier one, so they are sorted."""
        best = sorted(self._held, key=itemgetter(1), reverse=True)[: self._wanted]
        self._held, self._wanted = [], self._wanted - len(best)
        self._given.update(identity_of(element) for element, _ in best)
        return best

    async def _not_given(self, candidates: AbstractSet[bytes]) -> AbstractSet[bytes]:
        if not self._given:
            return candidates
        rest = set[bytes]()
        async for some in in_slices(candidates, _IDENTITIES_PER_TURN):
            rest |= set(some) - self._given
        return rest
