"""An in-memory graph that decomposes and evaluates writes without a cluster."""

from collections.abc import Sequence

from cluster_core.common.config import LimitConfig
from cluster_core.common.partitions import Partitions
from cluster_core.common.types import (
    Digest,
    EntityId,
    GroupId,
    Timestamp,
    group_of,
    id_of,
)
from cluster_core.graph.evaluation.decompose import decompose
from cluster_core.graph.evaluation.evaluate import evaluate
from cluster_core.graph.evaluation.parts import Change, Outcome, Part
from cluster_core.graph.indexes.constraints import Constraints
from cluster_core.graph.indexes.definitions import NO_INDEXES, IndexDefinition, Indexes
from cluster_core.graph.indexes.unique import NO_UNIQUE_INDEXES, UniqueIndexes
from cluster_core.graph.model.entities import Entity
from cluster_core.graph.model.records import decode_record, record_entity
from cluster_core.graph.model.values import Value, encode_message, message_decoder
from cluster_core.graph.requests.nonces import home_partition
from cluster_core.graph.requests.operations import CreateEdge, CreateNode, Operation
from cluster_core.graph.requests.validation import check_operation
from cluster_core.storage import keys

_decode_part = message_decoder(Part)


class DictView:
    """One partition: the versions of each key, oldest first."""

    def __init__(self, group: GroupId) -> None:
        self.group = group
        self.indexes: Indexes = NO_INDEXES
        self.unique_indexes: UniqueIndexes = NO_UNIQUE_INDEXES
        self.edge_indexes: UniqueIndexes = NO_UNIQUE_INDEXES
        self.constraints: Constraints = {}
        self.versions: dict[bytes, list[tuple[Timestamp, bytes]]] = {}
        self.pointers: dict[bytes, bytes] = {}

    def newest(self, user_key: bytes) -> tuple[Timestamp, bytes] | None:
        versions = self.versions.get(user_key)
        return versions[-1] if versions else None

    def newest_each(self, user_keys: list[bytes]) -> dict[bytes, tuple[Timestamp, bytes]]:
        return {key: self.versions[key][-1] for key in user_keys if key in self.versions}

    def is_written_after(self, timestamp: Timestamp) -> bool:
        return any(versions[-1][0] > timestamp for versions in self.versions.values())

    def owner(self, user_key: bytes) -> Digest | None:
        records = [record for _, record in self.versions.get(user_key, []) if record]
        return record_entity(keys.entity_id(user_key), records[-1]) if records else None

    def definition(self, index: int) -> IndexDefinition | None:
        return None

    def edges(self, prefix: bytes, limit: int) -> list[bytes]:
        live = [
            key
            for key, versions in sorted(self.versions.items())
            if key.startswith(prefix) and versions[-1][1]
        ]
        return live[:limit]

    def forget_deleted(self) -> None:
        """Collect garbage as if the GC threshold had passed all versions."""
        self.versions = {key: found for key, found in self.versions.items() if found[-1][1]}

    def write(self, outcome: Outcome, timestamp: Timestamp) -> None:
        for key, value in outcome.writes:
            self.versions.setdefault(key, []).append((timestamp, value))
        self.pointers.update(outcome.pointers)


class SmallGraph:
    """Partitions whose operations happen one after the other, at timestamps 1, 2, 3, …"""

    def __init__(self, partition_count: int = 4, limits: LimitConfig | None = None) -> None:
        self.partitions = Partitions(0, partition_count)
        self.limits = limits or LimitConfig()
        self.views = [DictView(group_of(p)) for p in range(partition_count)]
        self.now: Timestamp = 0
        self.changes: list[Change] = []
        self._nonces = 0

    def view_of(self, digest: Digest) -> DictView:
        return self.views[self.partitions.of(digest)]

    def parts(
        self,
        operation: Operation,
        *,
        at: Digest | None = None,
        nonce: bytes | None = None,
    ) -> list[tuple[int, Part]]:
        """Decompose; ``at`` is a vertex that lives where an edge named without a hint does."""
        check_operation(operation, self.limits)
        if nonce is None and isinstance(operation, CreateNode | CreateEdge):
            self._nonces += 1
            nonce = self._nonces.to_bytes(16, "big")
        home = home_partition(operation, nonce, self.partitions)
        if home is None:
            assert at is not None
            home = self.partitions.of(at)
        placed = decompose(operation, self.views[home], nonce, self.partitions, self.limits)
        return [(partition, _decode_part(encode_message(part))) for partition, part in placed]

    def run(self, placed: Sequence[tuple[int, Part]]) -> list[Outcome]:
        """Evaluate all parts, then write all of their outcomes at one timestamp."""
        outcomes = [evaluate(part, self.views[p], self.limits) for p, part in placed]
        self.now += 1
        for (partition, _), outcome in zip(placed, outcomes, strict=True):
            self.views[partition].write(outcome, self.now)
            if outcome.change is not None:
                self.changes.append(outcome.change)
        return outcomes

    def execute(
        self,
        operation: Operation,
        *,
        at: Digest | None = None,
        nonce: bytes | None = None,
    ) -> Outcome:
        """The outcome of the part that answers."""
        outcomes = self.run(self.parts(operation, at=at, nonce=nonce))
        assert [outcome.answer is not None for outcome in outcomes].count(True) == 1
        return outcomes[0]

    def node(self, *labels: str, **properties: Value) -> Digest:
        answer = self.execute(CreateNode(labels, properties)).answer
        assert answer is not None
        return answer.digest

    def edge(self, source: Digest, label: str, target: Digest, **properties: Value) -> Digest:
        answer = self.execute(CreateEdge(label, source, target, properties)).answer
        assert answer is not None
        return answer.digest

    def read(self, digest: Digest, *, at: Digest | None = None) -> Entity | None:
        """The entity as it is now; ``at`` is the source of an edge."""
        view = self.view_of(at or digest)
        found = view.newest(keys.entity(view.group, digest))
        return decode_record(id_of(digest), *found) if found is not None and found[1] else None

    def out_edges(self, vertex: Digest) -> list[tuple[str, EntityId, EntityId]]:
        """(label, target, edge) of every live out-edge of ``vertex``."""
        view = self.view_of(vertex)
        return list(map(keys.split_adjacency, view.edges(keys.out_prefix(view.group, vertex), 999)))

    def in_edges(self, vertex: Digest) -> list[tuple[str, EntityId, EntityId]]:
        """(label, source, edge) of every live in-edge of ``vertex``."""
        view = self.view_of(vertex)
        return list(map(keys.split_adjacency, view.edges(keys.in_prefix(view.group, vertex), 999)))
