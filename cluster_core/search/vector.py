"""Vector index: its settings, and the search structure over one property.

Vectors of different lengths are kept in separate spaces (``vector_space.py``), and a query searches
only the space of its own length. Any further properties are filter properties (``filters.py``).
"""

from collections import defaultdict
from collections.abc import Mapping, Sequence
from pathlib import Path
from threading import Lock
from typing import ClassVar, Final, NamedTuple, cast

import numpy as np

from cluster_core.columns.primitives.arrays import EMPTY, Array
from cluster_core.columns.primitives.similarity import SIMILARITIES
from cluster_core.errors import InvalidRequest
from cluster_core.graph.model.values import Value
from cluster_core.graph.model.vectors import VectorValue
from cluster_core.search.conditions import FEW_CANDIDATES, Condition
from cluster_core.search.filters import Filters, Keys
from cluster_core.search.structure import NO_COUNTS, Counts, Hits, mask_of
from cluster_core.search.vector_graph import GraphOptions
from cluster_core.search.vector_space import VectorSpace
from cluster_core.search.workers import Spend, unmetered

__all__ = ["DIMENSIONS_MAX", "VectorStructure", "vector_config"]

DIMENSIONS_MAX: Final = 4_096

_DIMENSIONS: Final = "vector.dimensions"
_SIMILARITY: Final = "vector.similarity_function"
_QUANTIZATION: Final = "vector.quantization.enabled"
_QUANTIZATION_TYPE: Final = "vector.quantization.type"
_EXPANSION: Final = "vector.default_search_expansion_factor"
"""Neo4j 2026's settings. The first selects :data:`_QUANTIZATION`; the second has no effect."""
_M: Final = "vector.hnsw.m"
_EF_CONSTRUCTION: Final = "vector.hnsw.ef_construction"
_DEFAULTS: Final[Mapping[str, Value]] = {
    _SIMILARITY: "COSINE",
    _QUANTIZATION: True,
    _M: 16,
    _EF_CONSTRUCTION: 100,
}
_INTEGERS_MAX: Final = {_DIMENSIONS: DIMENSIONS_MAX, _M: 512, _EF_CONSTRUCTION: 3_200}
_SEARCH_US: Final = 30
_SCORED_BYTES: Final = 48
_MASK_BYTES: Final = 3


def vector_config(index_config: Mapping[str, Value]) -> dict[str, Value]:
    """Validate the ``indexConfig`` of a vector index, and return it with its defaults."""
    config = dict(_DEFAULTS)
    for given, value in index_config.items():
        name = given.lower()
        if name == _QUANTIZATION_TYPE:
            if type(value) is not str or value.lower() not in ("none", "scalar", "binary"):
                raise InvalidRequest(f"`{name}` must be 'none', 'scalar' or 'binary'")
            config[_QUANTIZATION] = value.lower() != "none"
            continue
        if name == _EXPANSION:
            if isinstance(value, bool) or not isinstance(value, int | float) or not value >= 1:
                raise InvalidRequest(f"`{name}` must be a number of at least 1")
            continue
        if name in _INTEGERS_MAX:
            if type(value) is not int or not 1 <= value <= _INTEGERS_MAX[name]:
                raise InvalidRequest(f"`{name}` must be an integer from 1 to {_INTEGERS_MAX[name]}")
        elif name == _SIMILARITY:
            if type(value) is not str or value.lower() not in SIMILARITIES:
                raise InvalidRequest(f"`{name}` must be 'cosine' or 'euclidean'")
        elif name == _QUANTIZATION:
            if type(value) is not bool:
                raise InvalidRequest(f"`{name}` must be true or false")
        else:
            known = ", ".join([_DIMENSIONS, *_DEFAULTS])
            raise InvalidRequest(f"a vector index has no setting `{given}`; it has {known}")
        config[name] = value.upper() if type(value) is str else value
    return dict(sorted(config.items()))


class _Entry(NamedTuple):
    vector: Array
    keys: Keys


class _Query(NamedTuple):
    vector: Array
    where: Sequence[Condition]


class VectorStructure:
    """The :class:`~cluster_core.search.structure.Structure` of a vector index."""

    saves_maintenance: ClassVar = True
    is_stale = is_reduced = False

    def __init__(self, properties: Sequence[str], config: Mapping[str, Value]) -> None:
        self._property, self._filters = properties[0], Filters(properties[1:])
        config = vector_config(config)
        self._dimensions = cast("int | None", config.get(_DIMENSIONS))
        self._similarity = SIMILARITIES[str(config[_SIMILARITY]).lower()]
        self._options = GraphOptions(
            self._similarity,
            bool(config[_QUANTIZATION]),
            cast("int", config[_M]),
            cast("int", config[_EF_CONSTRUCTION]),
        )
        self._spaces: dict[int, VectorSpace] = {}
        self._removed: list[Array] = []
        self._maintenance = Lock()

    @property
    def size_bytes(self) -> int:
        vector_bytes = sum(space.size_bytes for space in list(self._spaces.values()))
        return vector_bytes + self._filters.size_bytes

    @property
    def backlog(self) -> int:
        additions = sum(space.backlog for space in list(self._spaces.values()))
        return additions + sum(map(len, self._removed))

    def entry_of(self, properties: Mapping[str, Value]) -> _Entry | None:
        value = properties.get(self._property)
        if not isinstance(value, list | VectorValue) or not self._accepts(len(value)):
            return None
        vector = self._similarity.vector_of(value)
        return None if vector is None else _Entry(vector, self._filters.keys_of(properties))

    def parse(
        self, query: Value, analyzer: str | None = None, where: Sequence[Condition] = ()
    ) -> _Query:
        self._filters.check(where)
        if isinstance(query, list | VectorValue) and not self._accepts(len(query)):
            expected = self._dimensions or f"at most {DIMENSIONS_MAX}"
            detail = f"the query vector has {len(query)} dimensions, but indexed vectors have"
            raise InvalidRequest(f"{detail} {expected}", dimensions=len(query))
        if (vector := self._similarity.vector_of(query)) is None:
            raise InvalidRequest(f"the query vector must be {self._similarity.requirement}")
        return _Query(vector, where)

    def _accepts(self, dimensions: int) -> bool:
        return dimensions <= DIMENSIONS_MAX and self._dimensions in (None, dimensions)

    def add(self, first_row: int, entries: Sequence[_Entry]) -> None:
        self._filters.add(first_row, [entry.keys for entry in entries])
        groups = defaultdict[int, list[int]](list)
        for row, entry in enumerate(entries, first_row):
            groups[len(entry.vector)].append(row)
        for dimensions, rows in groups.items():
            self._space(dimensions).add(rows, [entries[row - first_row].vector for row in rows])

    def _space(self, dimensions: int) -> VectorSpace:
        if dimensions not in self._spaces:
            self._spaces[dimensions] = VectorSpace(dimensions, self._options)
        return self._spaces[dimensions]

    def remove(self, rows: Array) -> None:
        self._removed.append(np.array(rows, np.int64))

    def maintain(self) -> None:
        with self._maintenance:
            self._apply_removals()
            if behind := [space for space in list(self._spaces.values()) if space.backlog]:
                max(behind, key=lambda space: space.backlog).maintain()

    def _apply_removals(self) -> None:
        if count := len(self._removed):
            rows = np.concatenate(self._removed[:count])
            for space in list(self._spaces.values()):
                space.remove(rows)
            self._filters.remove(rows)
            del self._removed[:count]

    def cost(self, query: _Query, limit: int | None) -> int:
        space = self._spaces.get(len(query.vector))
        search_us = 0 if space is None else space.cost(limit)
        return _SEARCH_US + self._filters.cost(query.where) + search_us

    def working_bytes(self, query: _Query, limit: int | None) -> int:
        if (space := self._spaces.get(len(query.vector))) is None:
            return 0
        mask_bytes = _MASK_BYTES * len(space) if query.where else 0
        return mask_bytes + _SCORED_BYTES * space.scored_count(limit)

    def counts(
        self, query: _Query, is_visible: Array, extra: Sequence[_Entry], spend: Spend = unmetered
    ) -> Counts:
        return NO_COUNTS

    def search(
        self,
        query: _Query,
        limit: int | None,
        is_visible: Array,
        extra: Sequence[_Entry],
        spend: Spend = unmetered,
        totals: Counts = NO_COUNTS,
        among: Array | None = None,
    ) -> Hits:
        rows, scores = EMPTY, np.zeros(0, np.float32)
        vector, where = query
        if (space := self._spaces.get(len(vector))) is not None:
            if among is not None:
                is_visible = mask_of(among, len(is_visible))
            is_candidate = self._filters.narrowed(is_visible, where)
            is_exact = among is not None and len(among) <= FEW_CANDIDATES
            rows, scores = space.search(vector, None if is_exact else limit, is_candidate, spend)
        if own := [
            index
            for index, entry in enumerate(extra)
            if len(entry.vector) == len(vector) and self._filters.matches(entry.keys, where)
        ]:
            matrix = np.stack([extra[index].vector for index in own])
            rows = np.concatenate([rows, ~np.array(own)])
            scores = np.concatenate([scores, self._similarity.scores(matrix, vector)])
        return _best(rows, scores, limit)

    def save(self, folder: Path) -> None:
        with self._maintenance:
            self._apply_removals()
            for dimensions, space in list(self._spaces.items()):
                space.save(folder / str(dimensions))
            self._filters.save(folder)

    def load(self, folder: Path, row_count: int) -> None:
        try:
            self._filters.load(folder, row_count)
            for file in sorted(folder.glob("*.vectors")):
                self._space(int(file.stem)).load(folder / file.stem, row_count)
        except (OSError, EOFError) as error:
            raise ValueError(f"cannot read the vector index in {folder}: {error}") from error


def _best(rows: Array, scores: Array, limit: int | None) -> Hits:
    """Select the highest scores. Equal scores are ordered by row."""
    if limit and len(scores) > 8 * limit:
        chosen = (scores >= np.partition(scores, -limit)[-limit]).nonzero()[0]
        rows, scores = rows.take(chosen), scores.take(chosen)
    order = np.lexsort((rows, -scores))[:limit]
    return Hits(rows.take(order), scores.take(order).astype(np.float64))
