"""Fragment client: sends the pieces of a fragment to the holders of their partitions.

Other replicas are asked if a holder dies, is silent for an election timeout, is overloaded, has no
cache ready, or runs another release. The statement asks that holder last from then on. Probes
detect a lost request or answer. An error in a piece fails the statement.
"""

from typing import Final

import msgspec
from msgspec.structs import replace

from cluster_core.common.release import VERSION
from cluster_core.common.scheduling.deadlines import Milliseconds, left_ms
from cluster_core.common.types import NodeId, Partition
from cluster_core.coordinator.statements.execution.context import StatementContext
from cluster_core.coordinator.statements.reads.read_tracker import TrackedReads
from cluster_core.coordinator.statements.reads.snapshot_reader import SnapshotReader
from cluster_core.cypher.fragments import Answered, FragmentAnswer, FragmentRequest
from cluster_core.replication.messaging.methods import Method
from cluster_core.scan.host import ReadPoint
from cluster_core.storage import keys

__all__ = ["FRAGMENT", "FragmentCall", "FragmentClient", "FragmentResponse"]


class FragmentCall(msgspec.Struct, array_like=True, frozen=True):
    release: str
    """Another release may bind or split the statement differently, and refuses."""
    point: ReadPoint
    timeout_ms: Milliseconds
    tracks_reads: bool
    request: FragmentRequest

    def __post_init__(self) -> None:
        if not 0 <= self.point.timestamp < keys.TIMESTAMP_MAX:
            raise ValueError("the timestamp is out of range")


class FragmentResponse(msgspec.Struct, array_like=True, frozen=True):
    answer: FragmentAnswer
    reads: TrackedReads | None = None


FRAGMENT: Final = Method("fragment", FragmentCall, FragmentResponse, cancellable=True, probed=True)


class FragmentClient:
    """Implements ``cypher.fragments.FragmentServers`` for the statement that ``reader`` serves."""

    def __init__(self, context: StatementContext, reader: SnapshotReader) -> None:
        self._rpc = context.router.rpc
        self._sharding = context.columns.sharding
        self._reader = reader
        self._suspects: set[NodeId] = set()
        self.partitions: Final = tuple(context.router.partitions)

    def preferred(self) -> list[NodeId]:
        return sorted(self._sharding.holders(self.partitions))

    async def scatter(self, request: FragmentRequest) -> list[Answered]:
        reader, tracker = self._reader, self._reader.read_tracker
        point = await reader.point()
        if noted := reader.for_procedure():
            noted.give_up()

        async def ask(server: NodeId, partitions: list[Partition]) -> Answered:
            piece = replace(request.piece, partitions=tuple(partitions))
            timeout_ms, own = left_ms(reader.deadline), replace(request, piece=piece)
            call = FragmentCall(VERSION, point, timeout_ms, tracker is not None, own)
            response = await self._rpc.call(server, FRAGMENT, call, reader.deadline)
            if tracker is not None and response.reads is not None:
                tracker.merge(response.reads)
            return Answered(server, piece, response.answer)

        async def decline(partitions: list[Partition]) -> Answered:
            piece = replace(request.piece, partitions=tuple(partitions))
            return Answered(self._rpc.node_id, piece, FragmentAnswer("declined"))

        answers = await self._sharding.scatter(
            request.piece.partitions, ask, fallback=decline, suspects=self._suspects
        )
        return sorted(answers, key=lambda it: it.piece.partitions)  # float sums depend on order
