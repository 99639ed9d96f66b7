"""Layered view: the base of the views that show something other than the snapshot itself."""

from collections.abc import Awaitable, Callable, Hashable

from cluster_core.columns.generation import Generation, Sized
from cluster_core.columns.reads.view import GraphView
from cluster_core.columns.tables.table import Table

__all__ = ["LayeredView"]


class LayeredView(GraphView):
    """A view over ``snapshot``, which it closes. Only that one fills the shared structures."""

    def __init__(self, snapshot: GraphView, generation: Generation) -> None:
        super().__init__(generation, snapshot.timestamp, (), snapshot.spend, None)
        self._snapshot, self.reads, self.gathered = snapshot, snapshot.reads, snapshot.gathered

    @property
    def snapshot(self) -> GraphView:
        return self._snapshot

    def close(self) -> None:
        self.scanned += self._snapshot.scanned
        self._snapshot.close()
        super().close()

    async def hold[S: Sized](self, key: Hashable, make: Callable[[], Awaitable[S]]) -> S:
        return await self._snapshot.hold(key, make)

    async def begin_streaming(self) -> None:
        await self._snapshot.begin_streaming()
        self.is_streaming = True

    def probe_index(self, table: Table, labels: tuple[str, ...], name: str) -> bool:
        return self._snapshot.probe_index(table.shared, labels, name)
