"""Example rows and backups for tests."""

from cluster_core.common.partitions import Partitions
from cluster_core.common.types import id_of
from cluster_core.graph.model.blocks import (
    decode_block,
    digest_of,
    encode_label,
    encode_properties,
    first_edge_block,
    first_node_block,
    linked_digest,
    next_block,
)
from cluster_core.graph.model.records import next_record
from cluster_core.jobs.archive.column_pages import ColumnPage
from cluster_core.jobs.archive.manifests import Manifest, Span
from cluster_core.jobs.archive.repository import BackupRepository
from cluster_core.jobs.archive.rows import Row, content_of, home_of, record_of, row_of, sum_of
from cluster_core.jobs.archive.segments import Segment, encode_page

PARTITIONS = 2


def vertex(name: str, at: int) -> Row:
    return created(first_node_block(["Person"], {"name": name}, bytes(16)), at)


def edge(source: Row, target: Row, at: int) -> Row:
    return created(first_edge_block("KNOWS", source.entity, target.entity, {}, bytes(16)), at)


def created(block: bytes, at: int) -> Row:
    return Row(digest_of(block), digest_of(block), at, at, block)


def updated(row: Row, at: int) -> Row:
    assert row.version is not None
    block = next_block(
        decode_block(row.block) | {"properties": {"at": at}}, row.entity, row.version
    )
    record = next_record(content_of(row).kind, row.entity, digest_of(block), row.created, block)
    return row_of(id_of(row.entity), at, record, _stored(row))


def deleted(row: Row, at: int) -> Row:
    return row_of(id_of(row.entity), at, b"", _stored(row))


def _stored(row: Row) -> tuple[int, bytes]:
    return row.written, record_of(row, content_of(row).kind)


def listed(after: int | None, upto: int, cluster: str = "c1") -> Manifest:
    """A backup without rows."""
    return Manifest(span=Span(cluster, after, upto), partition_count=1, pages=(), sums=(0,), rows=0)


async def shelve(
    repository: BackupRepository, after: int | None, upto: int, rows: list[Row]
) -> Manifest:
    span = Span("c1", after, upto)
    homes: list[list[Row]] = [[] for _ in range(PARTITIONS)]
    for row in rows:
        ends = row.ends if row.version is None else content_of(row).ends
        homes[home_of(row.entity, ends, Partitions(0, PARTITIONS))].append(row)
    pages = dict(encode_page(Segment(some)) for some in homes if some)
    manifest = Manifest(
        span=span,
        partition_count=PARTITIONS,
        pages=tuple(pages),
        sums=tuple(map(sum_of, homes)),
        rows=len(rows),
    )
    await repository.begin(span)
    for name, packed in pages.items():
        await repository.put_page(span, name, packed)
    await repository.finish(manifest)
    return manifest


def columns_of(rows: list[Row], written: int) -> ColumnPage:
    """The column page of first versions."""
    page = ColumnPage(written)
    for row in rows:
        block = decode_block(row.block)
        if block["kind"] == "node":
            page.blocks.append(row.block)
            continue
        ends = (linked_digest(block[end]) for end in ("source", "target"))
        label, properties = encode_label(block["label"]), encode_properties(block["properties"])
        page.add_edges(*([it] for it in (row.entity, label, block["nonce"], *ends, properties)))
    return page
