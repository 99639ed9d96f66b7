"""Early check of existence, type and key constraints, at the end of a statement.

It lets a statement of an explicit transaction raise its own violation. The partition leaders remain
the authority: they check every write at the commit.
"""

from collections.abc import Callable, Sequence
from typing import Final

from cluster_core.catalog.schema.indexes import IndexTable
from cluster_core.common.scheduling.time_slice import in_slices
from cluster_core.common.types import Digest
from cluster_core.cypher.values import Element, Node, Relationship
from cluster_core.graph.indexes.constraints import constraints_by_label, is_satisfied, violation

__all__ = ["check_constraints"]

_ELEMENTS_PER_TURN: Final = 1_000


async def check_constraints(
    elements: Sequence[Element],
    catalog: IndexTable,
    digest_of: Callable[[Element], Digest],
    deadline: float,
) -> None:
    """Raise ConstraintViolated if one of the live, loaded ``elements`` violates a constraint."""
    labels = {label for element in elements for label in _labels_of(element)}
    if not (constraints := constraints_by_label(catalog.cache().on(labels))):
        return
    dropped: set[int] = set()
    async for some in in_slices(elements, _ELEMENTS_PER_TURN):
        for element in some:
            properties, is_edge = element.properties or {}, isinstance(element, Relationship)
            for one in (it for label in _labels_of(element) for it in constraints.get(label, ())):
                if one.for_relationships != is_edge or one.id in dropped:
                    continue
                if not is_satisfied(one, properties):
                    if await catalog.current(one, deadline):  # the local catalog may be stale
                        raise violation(one, digest_of(element), properties)
                    dropped.add(one.id)


def _labels_of(element: Element) -> Sequence[str]:
    if isinstance(element, Relationship):
        return (element.type,)
    assert isinstance(element, Node)
    return element.labels or ()
