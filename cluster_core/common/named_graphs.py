"""Named graphs: the catalog as a statement sees it (``coordinator/derived/named_graphs.py``).

The catalog knows nothing of graphs. An entry is an opaque schema, and a list of *parts*: immutable
byte strings that live in the memory of some servers.
"""

from collections.abc import Callable, Hashable, Mapping, Sequence
from dataclasses import dataclass
from mmap import mmap
from typing import Any, Final, Protocol

import msgspec

from cluster_core.common.resources.memory import Reservation

__all__ = ["GRAPH_MEMORY", "Addition", "Edit", "GraphCatalog", "GraphEntry", "Part"]

GRAPH_MEMORY: Final = "memory for named graphs"
"""The resource in the report of a shortage. Servers of other releases compare it."""


class GraphEntry(msgspec.Struct, array_like=True, frozen=True):
    id: bytes
    """Differs for each graph that has had the name."""
    name: str
    owner: str
    username: str
    parts: dict[bytes, int]
    """The size of each part, by its id."""
    schema: bytes


@dataclass(slots=True)
class Part:
    """A part on this server. Its memory is counted for as long as anything refers to it."""

    id: bytes
    data: bytearray | mmap
    reservation: Reservation
    revision: int = 0
    """A catalog of this or a later revision lists the part, unless it is garbage."""


Edit = Callable[[list[GraphEntry]], list[GraphEntry]]
Addition = tuple[GraphEntry | None, GraphEntry]
"""An entry before and after a change that has freed none of its parts. None for a new graph."""


class GraphCatalog(Protocol):
    """The named graphs of one database, for one attempt of a statement."""

    cache: dict[str, Any]
    """For functions that are called row by row. A change or a new snapshot clears it."""

    @property
    def statement_text(self) -> str: ...

    async def entries(self) -> list[GraphEntry]:
        """Return the current entries of all owners."""
        ...

    async def read(self, entry: GraphEntry) -> Mapping[bytes, Part]:
        """Return the parts of ``entry``, from other servers if necessary. Raises Unavailable."""
        ...

    async def allocate(self, sizes: Sequence[int]) -> list[Part]:
        """Return new parts to be filled. Raises TooLarge or Overloaded."""
        ...

    async def change(self, edit: Edit, parts: Sequence[Part] = ()) -> None:
        """Replace the entries atomically, and publish ``parts``. ``edit`` may run several times.

        The change takes effect at once, and only a conflict undoes it, if it is an addition.
        """
        ...

    def record(self, change: Hashable, outcome: object = True) -> None:
        """Note a change for :meth:`earlier`."""
        ...

    def earlier(self, change: Hashable) -> object:
        """Return the outcome of a change that an earlier attempt of the statement made, or None."""
        ...
