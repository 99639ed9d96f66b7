"""Footprints: the labels and edge types that an intent writes in its partition.

A read outside the footprint gives the same answer whether the intent commits or aborts, so it need
not wait for the decision. A footprint may cover more than is written, but never less. It is derived
from the intent, and neither stored nor sent.

A read waits for these intents:

- A read of a record or a unique key: those with more than a shared lock on it.
- A scan: those with its label or type in their footprint.
- A read of a vertex's edges: those with any lock on the vertex, and one of the types in their
  footprint.
"""

from collections.abc import Iterable, Sequence
from typing import Final, NamedTuple

from cluster_core.common.types import ID_BYTES
from cluster_core.graph.evaluation.parts import changed_labels
from cluster_core.graph.evaluation.read_set import PredicateRead
from cluster_core.graph.model.records import EDGE, VERTEX
from cluster_core.storage import keys

__all__ = ["ANY_LABEL", "Footprint", "ReadScope"]

ANY_LABEL: Final = ""
"""Every entity counts as having this label, also a vertex without any."""

_ADJACENCY: Final = keys.OUT + keys.IN
_EDGE_TYPE: Final = slice(keys.ADJACENCY_PREFIX, -2 * ID_BYTES - 1)


class ReadScope(NamedTuple):
    """The scope of a scan or an expansion: the entities of ``kind`` with any of ``labels``."""

    kind: int
    labels: Sequence[str]


class Footprint:
    """The labels, before and after, of the entities that an intent changes.

    The target's half of an edge has no change, so types are also taken from the ``written`` keys.
    An intent that ``detaches`` a vertex lists none of its edges, and covers every type.
    """

    __slots__ = ("_detaches", "_labels")

    def __init__(
        self, changes: Sequence[bytes], written: Iterable[bytes], *, detaches: bool
    ) -> None:
        self._detaches = detaches
        self._labels: dict[int, set[str]] = {VERTEX: set(), EDGE: set()}
        for kind, before, after in changed_labels(changes):
            self._labels[kind].update((ANY_LABEL, *before, *after))
        for edge_type in {key[_EDGE_TYPE] for key in written if key[2] in _ADJACENCY}:
            self._labels[EDGE].update((ANY_LABEL, edge_type.decode()))

    def overlaps(self, scope: ReadScope) -> bool:
        return any(self._covers(scope.kind, label) for label in scope.labels)

    def may_match(self, search: PredicateRead) -> bool:
        return all(self._covers(search.kind, label) for label in (ANY_LABEL, *search.labels))

    def _covers(self, kind: int, label: str) -> bool:
        return label in self._labels.get(kind, ()) or (self._detaches and kind == EDGE)
