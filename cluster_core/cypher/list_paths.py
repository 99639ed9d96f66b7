"""List paths: where a value contains lists of unsorted matches (``write_order/unsorted_lists.py``).

A path leads from the value to such a list, through keys of maps and items of lists. With
``{nodes: collect(n)}`` it is ``("nodes",)``. The empty path stands for the value itself.
"""

from typing import Final, TypeAlias

__all__ = ["ITEM", "ITSELF", "NO_LISTS", "ListPaths", "of_container", "of_entry"]

ListPaths: TypeAlias = frozenset[tuple[str | None, ...]]

ITEM: Final = None
"""The step from a list to any of its items."""
NO_LISTS: Final[ListPaths] = frozenset()
ITSELF: Final[ListPaths] = frozenset([()])
_PATHS_MAX: Final = 64
"""Nested maps multiply paths. Beyond this, their lists count as ordered, which is always valid."""


def of_container(step: str | None, paths: ListPaths) -> ListPaths:
    """Return the paths of a container, given those of its entry at ``step``."""
    return frozenset((step, *path) for path in paths if len(paths) <= _PATHS_MAX)


def of_entry(step: str | None, paths: ListPaths) -> ListPaths:
    """Return the paths of the entry at ``step``, given those of its container."""
    return frozenset(path[1:] for path in paths if path[:1] == (step,))
