"""Read tasks and their results: the RPC messages that push query work down to the data.

They travel between servers as msgpack arrays. Parallel lists form *columns*, the layout that
msgpack handles fastest. Entities travel as stored records, so a server that only forwards them
never decodes them.
"""

from functools import cached_property
from typing import Annotated, Final, Literal, NamedTuple

import msgspec

from cluster_core.common.scheduling.deadlines import Milliseconds
from cluster_core.common.types import Digest, EntityId, Name, Partition, Timestamp
from cluster_core.graph.indexes.unique import UniqueKey
from cluster_core.graph.model.records import EDGE, VERTEX
from cluster_core.graph.model.values import Value, encode_message, message_decoder
from cluster_core.scan.host import ReadPoint
from cluster_core.scan.plan import GROUP_BY_LABEL, OrderBy

__all__ = [
    "Access",
    "Adjacency",
    "Again",
    "Budget",
    "CountResult",
    "CountTask",
    "ExpandResult",
    "ExpandTask",
    "HistoryResult",
    "HistoryTask",
    "IdRange",
    "LoadResult",
    "LoadTask",
    "LocateResult",
    "LocateTask",
    "Located",
    "OwnersTask",
    "RangesTask",
    "Result",
    "ScanResult",
    "ScanTask",
    "Stored",
    "Task",
    "TaskRequest",
    "as_weight",
    "decode_request",
    "decode_result",
    "encode_request",
    "encode_result",
]

_Position = bytes

Kind = Annotated[int, msgspec.Meta(ge=VERTEX, le=EDGE)]
"""The entity kind. A task with any other value fails to decode."""


def as_weight(value: Value) -> Value:
    """Return a weight for the wire. A non-number, which may be large, is replaced by False."""
    return value if value is None or isinstance(value, int | float) else False


class Budget(msgspec.Struct, array_like=True, frozen=True):
    """Resource limits of one task. Its result names the limit that ended it early."""

    scanned: int
    """Visible pairs to examine."""
    bytes: int
    """Bytes of records to return."""


class Stored(msgspec.Struct, array_like=True, frozen=True):
    """One stored version. An empty record is a deletion."""

    id: EntityId
    timestamp: Timestamp
    record: bytes


class Access(msgspec.Struct, array_like=True, frozen=True):
    """The access path of a scan.

    If the chosen property index is unusable in a partition, the label index gives the same result.
    """

    label: str = ""
    """The label whose label index or property index is read; empty for a full scan."""
    index: int = 0
    """The id of the property index, or 0 for none."""
    property_name: str = ""
    ranges: tuple[tuple[bytes, bytes], ...] = ()
    """Disjoint, ascending ranges of value keys that cover all wanted values."""
    ordered: bool = False
    """True if the index provides the requested order."""
    exact: bool = False
    """True if every index entry matches, so that no record has to be checked."""
    every_label: bool = False
    """Scan the label index of all labels. Only for edges, which have exactly one label."""
    spans_values: bool = False
    """True if a range that looks like one value may cover several, so its ids are not in order."""
    substring: bytes = b""
    """Entries of strings whose keys lack these bytes need not be read."""

    @property
    def name(self) -> str | None:
        """The name reported in ``statistics.index``."""
        if self.index:
            return f"{self.label}.{self.property_name}"
        return GROUP_BY_LABEL if self.every_label else self.label or None

    def counts(self, group_by: str | None) -> bool:
        """Return True if index entries alone give the count of each group."""
        if group_by is None or not self.exact:
            return self.exact
        if group_by.startswith("@"):  # not a property, even if one has this name
            return self.every_label and group_by == GROUP_BY_LABEL
        return bool(self.index) and group_by == self.property_name


# Tasks


def _require_pairs(partitions: list[Partition], names: list[Name]) -> None:
    """Validate during decoding, where ValueError marks a peer's message as unreadable."""
    if len(partitions) != len(names):
        raise ValueError("each needs a partition")


class LoadTask(msgspec.Struct, array_like=True, frozen=True, tag=1):
    """Loads entities by id or first CID, each from a known partition.

    With ``exact`` it loads versions by CID, each from its entity's partition.

    ``want`` selects the result column. "records": the records that satisfy ``where``. "marks": only
    whether they do. "digests": the entities' first CIDs. "weights": the property ``weight``, as
    :func:`as_weight` returns it.
    """

    partitions: list[Partition]
    names: list[Name]
    kind: Kind | None = None
    """``VERTEX`` or ``EDGE`` from ``graph/model/records.py``. Other entities count as missing."""
    where: bytes = b""
    want: Literal["records", "marks", "digests", "weights"] = "records"
    weight: str | None = None
    exact: bool = False

    def __post_init__(self) -> None:
        _require_pairs(self.partitions, self.names)


class LocateTask(msgspec.Struct, array_like=True, frozen=True, tag=2):
    """Searches partitions for entities or versions by any of their CIDs."""

    partitions: list[Partition]
    digests: list[Digest]
    exact: bool = False
    """If True, the first CID means the first version."""
    thorough: bool = False
    """Wait for all undecided transactions, because no lock names the CID of a version that one of
    them wrote.
    """


class ScanTask(msgspec.Struct, array_like=True, frozen=True, tag=3):
    """Scans for the first ``limit`` matching entities after ``after``, in the query's order.

    A position is ``partition (2) · id``, or with ``order_by`` it is ``order key · id · partition``,
    because edges in different partitions may share an id.
    """

    partitions: list[Partition]
    kind: Kind
    labels: list[str]
    where: bytes
    order_by: tuple[OrderBy, ...]
    limit: int
    after: _Position = b""
    access: Access = Access()


class CountTask(msgspec.Struct, array_like=True, frozen=True, tag=4):
    """Counts the matching entities in each group."""

    partitions: list[Partition]
    kind: Kind
    labels: list[str]
    where: bytes
    group_by: str | None
    groups_max: int
    access: Access = Access()


class ExpandTask(msgspec.Struct, array_like=True, frozen=True, tag=5):
    """Reads the edges of vertices: IN before OUT, then by label, neighbour and edge id.

    ``where`` and ``weight`` need the edge records, which are stored with the source. The task
    applies them only to OUT; the caller handles IN.
    """

    partitions: list[Partition]
    vertices: list[EntityId]
    inward: bool
    outward: bool
    labels: list[str] | None
    limit: int
    """Maximum number of entries. The result says where it stopped."""
    after: _Position = b""
    """The last entry already read for the first vertex: ``table · label · 0 · far · edge``."""
    where: bytes = b""
    weight: str | None = None
    labelled: bool = False
    """Return the entries' labels. Cannot be combined with ``where`` or ``weight``."""
    targets: list[EntityId] = []
    """For each vertex, the only neighbour to read. Needs ``labels``; vertices may then repeat."""

    def __post_init__(self) -> None:
        _require_pairs(self.partitions, self.vertices)
        if self.targets and (len(self.targets) != len(self.vertices) or self.labels is None):
            raise ValueError("targets need labels, and one vertex each")


class HistoryTask(msgspec.Struct, array_like=True, frozen=True, tag=6):
    """Reads the versions of one entity, newest first."""

    partition: Partition
    entity: EntityId
    limit: int


class OwnersTask(msgspec.Struct, array_like=True, frozen=True, tag=7):
    """Looks up the owners of unique keys. The result is a LoadResult with ``digests``."""

    partitions: list[Partition]
    keys: list[UniqueKey]
    with_records: bool = False
    """Also return, in ``records``, the leading owners that can be read there without a wait."""

    def __post_init__(self) -> None:
        _require_pairs(self.partitions, self.keys)


class IdRange(NamedTuple):
    """The entities of a partition with ``after < id <= last``. An empty ``after`` is no bound."""

    partition: Partition
    after: EntityId
    last: EntityId


class RangesTask(NamedTuple):
    """Reads very short id ranges, which are ascending. The result is a ScanResult.

    It is no message, and so can run only on the server that makes it.
    """

    kind: Kind
    ranges: list[IdRange]

    @property
    def partitions(self) -> list[Partition]:
        return [partition for partition, _, _ in self.ranges]


_SentTask = LoadTask | LocateTask | ScanTask | CountTask | ExpandTask | HistoryTask | OwnersTask
Task = _SentTask | RangesTask


class TaskRequest(msgspec.Struct, array_like=True, frozen=True):
    task: _SentTask
    point: ReadPoint
    budget: Budget
    timeout_ms: Milliseconds
    """The query's remaining time."""


# Results


class LoadResult(msgspec.Struct, array_like=True, tag=1):
    """The requested column. It is shorter than ``names`` if the byte budget ran out.

    None in ``records`` means that the entity is unknown here or does not match. In ``digests`` it
    may also mean deleted.
    """

    scanned: int
    records: list[Stored | None] = []
    marks: list[bool] = []
    digests: list[Digest | None] = []
    weights: list[Value] = []


class Located(msgspec.Struct, array_like=True, frozen=True):
    asked: Digest
    partition: Partition
    version: Stored


class LocateResult(msgspec.Struct, array_like=True, tag=2):
    scanned: int
    found: list[Located]


class ScanResult(msgspec.Struct, array_like=True, tag=3, dict=True):
    scanned: int
    rows: list[Stored]
    more: bool = False
    """True if matching rows follow the last of ``rows``."""
    bound: str | None = None
    """The budget that ended the scan: scanned or bytes."""
    stopped: _Position = b""
    """Without ``order_by``: the position at which the budget ran out. All before it is covered."""
    refused: bool = False
    """True if the scan fell back from the property index to the label index."""

    @cached_property
    def decoded(self) -> list[dict[str, Value]]:
        """The properties of the leading rows, if the filter has decoded them. They are not sent."""
        return []


class CountResult(msgspec.Struct, array_like=True, tag=4):
    scanned: int
    groups: list[tuple[Value, int]]
    bound: str | None = None
    """The limit reached: scanned; or, with no groups returned, groups (more than ``groups_max``) or
    bytes.
    """
    refused: bool = False
    """As in :class:`ScanResult`."""


class Adjacency(msgspec.Struct, array_like=True):
    """Entries of one adjacency table as columns, in the order of the task's vertices."""

    counts: list[int]
    """The number of entries of each vertex."""
    fars: list[EntityId]
    edges: list[EntityId]
    weights: list[Value]
    labels: list[str] = []


class ExpandResult(msgspec.Struct, array_like=True, tag=5):
    scanned: int
    ins: Adjacency
    outs: Adjacency
    next: int | None = None
    """Index of the vertex at which the next task resumes, from the position ``after``."""
    after: _Position = b""
    bound: str | None = None


class HistoryResult(msgspec.Struct, array_like=True, tag=6):
    scanned: int
    versions: list[Stored]
    bound: str | None = None


class Again(msgspec.Struct, array_like=True, tag=7):
    """Wire form of :class:`~cluster_core.scan.host.ReadAgain`."""

    timestamp: Timestamp


Result = LoadResult | LocateResult | ScanResult | CountResult | ExpandResult | HistoryResult

encode_request: Final = encode_message
decode_request: Final = message_decoder(TaskRequest)
encode_result: Final = encode_message
decode_result: Final = message_decoder(Result | Again)
