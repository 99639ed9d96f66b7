"""Bulk load client (``import --bulk``): encodes rows as restore segments, without transactions.

The cluster is empty and accepts no other writes, so the client can decide everything that a write
would check: which node a name refers to, and which row holds a unique key. Blocks are determined by
the import, the file and the line, and all carry the load's start time. A chunk that is sent again
is therefore the same segment, and changes nothing.
"""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from hashlib import sha256
from itertools import starmap
from operator import mod
from typing import Any, Final, NamedTuple

from cluster_core.common.config import LimitConfig
from cluster_core.common.hlc import parse_timestamp
from cluster_core.errors import RequestError
from cluster_core.graph.model.blocks import (
    NONCE_BYTES,
    encode_columns,
    encode_label,
    encode_labels,
    first_edge_block,
    first_node_block,
)
from cluster_core.graph.model.records import edge_form, vertex_form
from cluster_core.graph.model.values import (
    Value,
    are_all_scalar,
    are_simple,
    problem_of,
    properties_from_json,
    value_from_json,
)
from cluster_core.graph.requests.operations import CreateEdge, CreateNode
from cluster_core.graph.requests.validation import check_operation, check_size
from cluster_core.jobs.archive import rows as archived
from cluster_core.jobs.archive.column_pages import COLUMN_ROWS_MAX, ColumnPage
from cluster_core.jobs.archive.segments import PAGE_BYTES_MAX, PAGE_ROWS_MAX, pages_of_firsts
from kotoba_server.command_errors import CommandFailed
from kotoba_server.connection.api import Api, GaveUp
from kotoba_server.importer.ledger import Ledger, Place, RowError
from kotoba_server.importer.loading.cache_progress import watch_cache_build, watch_search_build
from kotoba_server.importer.loading.create_operations import Creations, unknown
from kotoba_server.importer.loading.key_claims import KeyClaims
from kotoba_server.importer.loading.loader import Arrived, FileReport, Loader
from kotoba_server.importer.loading.restore_progress import (
    PATH,
    last_restore,
    require_done,
    watch,
)
from kotoba_server.importer.model.rows import (
    BadRow,
    ColumnBatch,
    EdgeRow,
    Key,
    Names,
    NodeRow,
    Row,
    Rows,
)
from kotoba_server.importer.planning.derived import Identified
from kotoba_server.importer.progress import Meter

__all__ = ["BulkLoad"]

_ROWS_AT_ONCE: Final = 64 * PAGE_ROWS_MAX
"""Rows in flight. Leaders combine the keys of half as many into one log entry."""

_BATCH_ROWS: Final = 2_000
"""Rows validated together; this many stay in the CPU cache."""

_TOO_LATE: Final = ("opening", "done")
"""States in which a load can no longer be abandoned."""

_LIMITS: Final = LimitConfig()
_LINE_BYTES: Final = 6
"""Length of the line number at the end of a nonce."""

_Ends = dict[Key, bytes | None]
_Labels = str | tuple[str, ...]
"""The label of an edge, or the labels of a node."""
_Shape = tuple[_Labels, tuple[str, ...]]
"""The labels of a row, and the names of its properties."""
_SHAPES_MAX: Final = 2_048


class _Encoded(NamedTuple):
    """The encoded rows of a chunk. ``nodes`` are the named nodes that the ledger still lacks."""

    blocks: list[bytes]
    digests: list[bytes]
    nodes: list[tuple[Key, bytes]]
    errors: list[RowError]
    edge_fields: Sequence[Iterable[Any]] = ()
    """For a batch of edges: the columns of labels, nonces, sources, targets and properties."""

    def add(self, more: _Encoded) -> None:
        self.blocks.extend(more.blocks)
        self.digests.extend(more.digests)
        self.nodes.extend(more.nodes)
        self.errors.extend(more.errors)


class BulkLoad:
    """One bulk load: call :meth:`begin`, then :meth:`load`."""

    def __init__(self, api: Api, ledger: Ledger, meter: Meter) -> None:
        self._api = api
        self._ledger = ledger
        self._meter = meter
        self._creations = Creations(ledger)
        self._as_of = 0
        self._claims = KeyClaims()
        self._shapes: set[_Shape] = set()
        """Shapes already validated. A file has few, and simple values need no other check."""

    @property
    def _sends_columns(self) -> bool:
        """False if the server's limit on a request is below the size of a column page."""
        body_bytes_max: int = self._api.status["body_bytes_max"]
        return body_bytes_max >= PAGE_BYTES_MAX

    @property
    def chunk_rows(self) -> int:
        """A page costs one request per server and pieces for every partition, whatever its rows."""
        return COLUMN_ROWS_MAX if self._sends_columns else PAGE_ROWS_MAX

    @staticmethod
    def connections(chunk_rows: int) -> int:
        return _ROWS_AT_ONCE // max(chunk_rows, PAGE_ROWS_MAX)

    @property
    def _path(self) -> str:
        return f"/v1/loads/{self._ledger.import_id}"

    async def begin(self, *, again: bool) -> None:
        """Start or resume the load; ``again`` first abandons what this import has begun.

        Raises CommandFailed, leaving the ledger unchanged, if the cluster has data.
        """
        if not again:
            self._ledger.bind(self._api.graph_id)
            self._ledger.require_no_other_import()
        status = await last_restore(self._api)
        is_ours = status is not None and status["initial"] == self._ledger.import_id
        if again and is_ours and status is not None and status["state"] not in _TOO_LATE:
            status = (await self._api.request("DELETE", PATH)).json()
        if status is not None and status["state"] == "emptying":
            status = await watch(self._api, self._meter, status)
        if again or status is None or not is_ours or status["state"] == "given_up":
            path = f"/v1/loads/{self._ledger.next_import_id}"
            status = (await self._api.request("PUT", path)).json()
            self._ledger.begin_bulk_load()
        status = await watch(self._api, self._meter, status, until=("loading",))
        require_done(status)
        self._as_of = parse_timestamp(status["as_of"])
        indexes = (await self._api.request("GET", "/v1/indexes")).json()["indexes"]
        self._claims = KeyClaims(indexes)

    async def load(self, loader: Loader, inputs: Sequence[Identified]) -> list[FileReport]:
        """Load the files, and return when the cluster has verified and cached them.

        ``loader`` must have been created with :meth:`carry`.
        """
        try:
            reports = await loader.load(inputs)
        except GaveUp:
            raise
        except CommandFailed as error:
            raise type(error)(
                f"{error}. Until this load ends the cluster stays closed; --again restarts it, "
                "also with corrected files",
                exit_code=error.exit_code,
            ) from None
        await self.finish()
        return reports

    async def finish(self) -> None:
        """Return when the cluster has verified and cached the chunks that the ledger records."""
        total = archived.added(*self._ledger.chunks.sums())
        body = {"sum": f"{total:064x}"}
        answer = await self._api.request("POST", f"{self._path}/finish", body=body)
        status = await watch(self._api, self._meter, answer.json())
        require_done(status)
        self._ledger.finish_bulk_load()
        await watch_cache_build(self._api, self._meter)
        await watch_search_build(self._api, self._meter)

    async def abandon(self) -> None:
        """Return when the cluster is open again: empty, or complete if it is too late for that."""
        status = await last_restore(self._api)
        ids = self._ledger.import_id, self._ledger.next_import_id
        if status is not None and status["initial"] in ids:
            if status["state"] not in (*_TOO_LATE, "emptying", "given_up"):
                await self._api.request("DELETE", PATH, accept=(400, 409))  # it may be opening now
            await watch(self._api, self._meter, await last_restore(self._api) or status)

    async def carry(self, file: int, key: str | None, chunk: list[Rows]) -> Arrived:
        """Send a chunk. Its rows are validated before the first ``await``, hence in chunk order."""
        pages, arrived = self._segments_of(file, key, chunk)
        for page in pages:
            path = f"{self._path}/pages"
            await self._api.request("PUT", path, body=page, content_type="application/zstd")
        return arrived

    def _segments_of(
        self, file: int, key: str | None, chunk: list[Rows]
    ) -> tuple[list[bytes], Arrived]:
        """Encode a chunk and empty it, because live row objects slow down all other work."""
        stem = sha256(f"{key}".encode()).digest()[: NONCE_BYTES - _LINE_BYTES]
        made, page = _Encoded([], [], [], []), ColumnPage(self._as_of)
        chunk.reverse()
        while chunk:
            rows = chunk.pop()
            for begin in range(0, len(rows), _BATCH_ROWS):
                few = rows[begin : begin + _BATCH_ROWS]
                encoded = self._by_columns(file, few, stem) or self._row_by_row(file, few, stem)
                made.add(encoded)
                if encoded.edge_fields:
                    page.add_edges(encoded.digests, *encoded.edge_fields)
                else:
                    page.blocks += encoded.blocks
        is_small = 0 < sum(map(len, made.blocks)) <= PAGE_BYTES_MAX // 2
        if self._sends_columns and is_small:
            pages = [page.encode()]
        else:
            pages = list(pages_of_firsts(made.digests, made.blocks, self._as_of))
        total = archived.sum_of_digests(made.digests)
        return pages, Arrived(
            made.nodes, made.errors, created=len(made.blocks), total=total, entities=made.digests
        )

    # Columnar path, five times as fast, for batches in which no row can fail

    def _by_columns(self, file: int, rows: Rows, stem: bytes) -> _Encoded | None:
        batch = rows if isinstance(rows, ColumnBatch) else ColumnBatch.of(rows)
        if batch is None or not self._fits(batch):
            return None
        ends = list(map(self._ledger.names.digests, batch.named)) if batch.has_edges else []
        columns = {name: _values_in(column) for name, column in batch.properties.items()}
        if not all(map(all, ends)) or not all(columns.values()):
            return None
        forms = {labels: _form(labels) for labels in set(batch.labels)}
        nonces = [stem + line.to_bytes(_LINE_BYTES) for line in batch.lines]
        fields: tuple[Sequence[Any], ...] = (nonces, *ends, encode_columns(columns, len(batch)))
        blocks = list(map(mod, map(forms.get, batch.labels), zip(*fields, strict=True)))
        if not _are_within_limits(max(map(len, blocks)), columns):
            return None
        made = _Encoded(blocks, [sha256(block).digest() for block in blocks], [], [])
        if batch.has_edges:
            labels = {label: encode_label(label) for label in forms}
            return made._replace(edge_fields=(map(labels.get, batch.labels), *fields))
        claims = self._claims.of_columns(batch.lines, batch.labels, columns)
        return made if self._enter_nodes(file, batch, made.digests, claims) else None

    def _enter_nodes(
        self, file: int, batch: ColumnBatch, digests: list[bytes], claims: list[tuple[bytes, int]]
    ) -> bool:
        """Claim all unique keys and names of a batch. If any is taken, claim none."""
        names, merges = self._ledger.names, self._ledger.merges
        if not merges.enter_all(claims, file):
            return False
        if batch.named and not names.enter_all(batch.named[0], file, batch.lines, digests):
            merges.withdraw(claims)
            return False
        return True

    def _fits(self, batch: ColumnBatch) -> bool:
        """Validate labels and names. If a row with all properties passes, one with fewer does
        too.
        """
        names = tuple(batch.properties)
        try:
            for labels in set(batch.labels):
                if (labels, names) not in self._shapes:
                    self._checked((labels, names), _example(labels, names))
        except RequestError:
            return False
        return True

    # Row-by-row path

    def _row_by_row(self, file: int, rows: Rows, stem: bytes) -> _Encoded:
        made = _Encoded([], [], [], [])
        ends = self._ends_of(rows := list(rows))
        for row in rows:
            block = self._encode_row(file, row, ends, stem + row.line.to_bytes(_LINE_BYTES))
            if isinstance(block, RowError):
                made.errors.append(block)
                continue
            made.blocks.append(block)
            made.digests.append(digest := sha256(block).digest())
            if type(row) is NodeRow and row.key is not None:
                made.nodes.append((row.key, digest))
        return made

    def _ends_of(self, rows: list[Row]) -> _Ends:
        names: defaultdict[str, list[str]] = defaultdict(list)
        for row in rows:
            for space, name in (row.source, row.target) if type(row) is EdgeRow else ():
                names[space].append(name)
        ends: _Ends = {}
        for named in starmap(Names, names.items()):
            ends.update(zip(named.keys, self._ledger.names.digests(named), strict=True))
        return ends

    def _encode_row(self, file: int, row: Row, ends: _Ends, nonce: bytes) -> bytes | RowError:
        try:
            if isinstance(row, EdgeRow):
                return self._edge(row, ends[row.source], ends[row.target], nonce)
            return self._node(file, row, nonce)
        except RequestError as error:
            return RowError(row.line, error.code, error.detail)

    def _node(self, file: int, row: NodeRow | BadRow, nonce: bytes) -> bytes | RowError:
        """Encode a node, with the same validation as the operation that would create it."""
        refused = self._creations.claim(file, row)
        if refused is not None:
            return refused
        assert isinstance(row, NodeRow)
        if not all(type(label) is str for label in row.labels):
            return RowError(row.line, "invalid_request", "labels: must be strings")
        properties = row.properties
        shape = (tuple(row.labels), tuple(properties))
        if shape not in self._shapes or not are_simple(properties):
            properties = self._checked(
                shape, CreateNode(tuple(row.labels), properties_from_json(properties))
            )
        block = first_node_block(row.labels, properties, nonce)
        check_size(block, _LIMITS)
        if keys := self._claims.of_row(row.labels, properties):
            first = self._ledger.merges.take_all(keys, file, row.line)
            if first is not None:
                return _duplicate_key_error(file, row.line, first)
        return block

    def _edge(
        self, row: EdgeRow, source: bytes | None, target: bytes | None, nonce: bytes
    ) -> bytes | RowError:
        if source is None or target is None:
            return unknown(
                self._ledger.names, row.line, row.source if source is None else row.target
            )
        label, properties = row.label, row.properties
        if type(label) is not str:
            return RowError(row.line, "invalid_request", "label: must be a string")
        shape = (label, tuple(properties))
        if shape not in self._shapes or not are_simple(properties):
            creation = CreateEdge(label, source, target, properties_from_json(properties))
            properties = self._checked(shape, creation)
        block = first_edge_block(label, source, target, properties, nonce)
        check_size(block, _LIMITS)
        return block

    def _checked(self, shape: _Shape, creation: CreateNode | CreateEdge) -> dict[str, Value]:
        check_operation(creation, _LIMITS)
        if len(self._shapes) < _SHAPES_MAX and are_simple(creation.properties):
            self._shapes.add(shape)
        return creation.properties


def _values_in(column: Sequence[Any]) -> Sequence[Value]:
    """Convert a column of JSON to values; return an empty sequence if any is invalid."""
    if are_all_scalar([one for one in column if one is not None]):
        return column
    try:
        values = [value_from_json(one, "") for one in column]
    except RequestError:
        return ()
    return () if any(map(problem_of, values)) else values


def _are_within_limits(block_bytes: int, columns: dict[str, Sequence[Value]]) -> bool:
    """Return True if blocks of at most ``block_bytes`` are certain to be within the limits.

    A list item takes at least one byte.
    """
    if block_bytes <= _LIMITS.entity_items_max:
        return True
    has_lists = any(list in map(type, column) for column in columns.values())
    return block_bytes <= _LIMITS.entity_bytes_max and not has_lists


def _form(labels: _Labels) -> bytes:
    if isinstance(labels, str):
        return edge_form(encode_label(labels))
    return vertex_form(encode_labels(labels))


def _example(labels: _Labels, names: tuple[str, ...]) -> CreateNode | CreateEdge:
    properties = properties_from_json(dict.fromkeys(names, 0))
    if isinstance(labels, str):
        return CreateEdge(labels, bytes(32), bytes(32), properties)
    return CreateNode(labels, properties)


def _duplicate_key_error(file: int, line: int, first: Place) -> RowError:
    return RowError(line, "already_exists", f"{first.seen_from(file)} has the same unique values")
