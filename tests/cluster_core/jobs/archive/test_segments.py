"""Tests of row and segment encoding: round trips, and rejection of invalid input."""

from contextlib import suppress
from typing import Any

import pytest
from cbor2 import CBORTag, dumps
from msgspec import msgpack

from cluster_core.common.config import LimitConfig
from cluster_core.common.types import id_of
from cluster_core.errors import BackupDamaged
from cluster_core.graph.model.blocks import (
    digest_of,
    encode_content,
    first_edge_block,
    first_node_block,
    link_of,
)
from cluster_core.graph.model.car import archive, archived_blocks
from cluster_core.jobs.archive import segments
from cluster_core.jobs.archive.rows import (
    Ends,
    Row,
    added,
    bounded_content_of,
    content_of,
    record_of,
    row_of,
    sum_of,
)
from cluster_core.jobs.archive.segments import (
    FirstVersionBatch,
    RequestKey,
    Segment,
    SegmentBuilder,
    decode_firsts,
    decode_page,
    encode_page,
    pages_of_firsts,
)
from tests.cluster_core.jobs.archive.examples import created, deleted, edge, updated, vertex

zstd: Any = vars(segments)["zstd"]

ADA, BOB = vertex("Ada", 1), vertex("Bob", 2)
KNOWS = edge(ADA, BOB, 3)
KEY = RequestKey(1, bytes(16), msgpack.encode([b"print", [], 4, b"", {}]))
PAGE = Segment([ADA, BOB, KNOWS, updated(ADA, 4), deleted(KNOWS, 5), deleted(BOB, 6)], [KEY])


def test_a_page_round_trips() -> None:
    name, packed = encode_page(PAGE)
    assert decode_page(packed, name) == PAGE
    assert PAGE.rows[4].ends == Ends("KNOWS", ADA.entity, BOB.entity)


def test_the_page_format_is_stable() -> None:
    """Backups outlive programs. What changes this needs a new FORMAT, and a reader of the old."""
    assert encode_page(PAGE)[0].hex()[:16] == "970fe2b5df1bdd16"
    assert f"{sum_of(PAGE.rows):064x}"[:16] == "5cd9774749475f9c"


NOW = 1 << 57
"""Rows of real times are the usual ones, which are packed and unpacked as a whole."""
USUAL = Segment(
    [vertex("Ada", NOW), edge(ADA, BOB, NOW), Row(ADA.entity, BOB.entity, NOW + 1, NOW, BOB.block)]
)


@pytest.mark.parametrize("count", [0, 1, 23, 24, 255, 256])
def test_fast_path_rows_match_the_generic_encoding(count: int) -> None:
    page = Segment((USUAL.rows * count)[:count])
    name, packed = encode_page(page)
    rows = [
        [link_of(row.entity), link_of(row.version or b""), row.written, row.created, None, None]
        for row in page.rows
    ]
    root = {"kind": "kotoba-page", "format": 1, "keys": [], "rows": rows}
    assert name == digest_of(encode_content(root))
    assert decode_page(packed, name) == page


def test_fast_and_general_decoders_agree_on_a_corrupted_root(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    (_, root), *blocks = archived_blocks(zstd.decompress(encode_page(USUAL)[1]))
    forged = [
        root[:at] + bytes([root[at] ^ 1 << at % 8]) + root[at + 1 :] for at in range(len(root))
    ]

    def read(root: bytes) -> Segment | None:
        with suppress(BackupDamaged):
            return decode_page(
                zstd.compress(archive([(digest_of(root), root), *blocks], [digest_of(root)]))
            )
        return None

    quickly = [read(one) for one in (root, *forged)]
    monkeypatch.setattr(segments, "_usual_page", lambda *_: None)
    assert [read(one) for one in (root, *forged)] == quickly
    assert quickly[0] == USUAL


@pytest.mark.slow
@pytest.mark.parametrize("at", [5, 1 << 33, 1 << 60])
def test_first_versions_are_split_into_pages_with_their_rows(at: int) -> None:
    for rows in ([vertex("Ada", at)] * 5_001, [vertex("a" * (1 << 20), at)] * 17, []):
        digests, blocks = [row.entity for row in rows], [row.block for row in rows]
        sent = list(pages_of_firsts(digests, blocks, at))
        assert [row for page in sent for row in decode_page(page).rows] == rows
        for page in sent:
            assert decode_page(page, encode_page(decode_page(page))[0])
            assert decode_firsts(page, at) == FirstVersionBatch.among(decode_page(page).rows)[0]


def test_a_bulk_load_page_holds_only_intact_first_versions() -> None:
    at = 1 << 60
    rows = [vertex("Ada", at), vertex("Bob", at)]
    assert decode_firsts(encode_page(Segment())[1], at) == FirstVersionBatch([], [], [])
    for other in (PAGE, Segment([*rows, vertex("Eve", at - 1)]), Segment(rows, PAGE.keys)):
        with pytest.raises(BackupDamaged, match="only first versions written at its as_of"):
            decode_firsts(encode_page(other)[1], at)
    unpacked = zstd.decompress(encode_page(Segment(rows))[1])
    for place in range(len(unpacked)):
        flipped = unpacked[:place] + bytes([unpacked[place] ^ 1]) + unpacked[place + 1 :]
        for damaged in (flipped, unpacked[:place], unpacked + unpacked[place:]):
            with pytest.raises(BackupDamaged, match="is damaged"):
                decode_firsts(zstd.compress(damaged), at)


def test_a_row_is_rebuilt_from_its_record() -> None:
    for row in (ADA, KNOWS):
        assert row_of(id_of(row.entity), row.written, record_of(row, content_of(row).kind)) == row


def test_changes_update_the_checksum_incrementally() -> None:
    assert added(sum_of(PAGE.rows[:3]), sum_of(PAGE.rows[3:])) == sum_of(
        [Row(ADA.entity, PAGE.rows[3].version, 4, 1)]
    )


def test_every_bit_flip_and_truncation_is_detected() -> None:
    name, packed = encode_page(PAGE)
    unpacked = zstd.decompress(packed)
    for at in range(len(unpacked)):
        flipped = unpacked[:at] + bytes([unpacked[at] ^ 1 << at % 8]) + unpacked[at + 1 :]
        for damaged in (flipped, unpacked[:at]):
            with pytest.raises(BackupDamaged):
                decode_page(zstd.compress(damaged), name)
    for at in range(len(packed)):
        with suppress(BackupDamaged):  # some bits of a frame mean nothing
            flipped = packed[:at] + bytes([packed[at] ^ 1 << at % 8]) + packed[at + 1 :]
            assert decode_page(flipped, name) == PAGE


def test_a_decompression_bomb_is_refused() -> None:
    with pytest.raises(BackupDamaged, match="more than 16777216 bytes"):
        decode_page(zstd.compress(bytes(17 << 20)))


def test_declared_lengths_of_nested_lists_cause_no_allocation() -> None:
    """Some hundred bytes of a page; making room for all took gigabytes, and seconds."""
    root = b"\x9a\x00\x0f\x00\x00" * 900 + bytes(1_000_000)
    with pytest.raises(BackupDamaged, match="nesting depth"):
        decode_page(zstd.compress(archive([(digest_of(root), root)])))


@pytest.mark.parametrize(
    "root",
    [
        b"\x81" * 100_000 + b"\0",
        b"\x9b\0\0\x0f\xff\xff\xff\xff\xff",
        dumps([[]] * (3 << 10) + [bytes(2 << 20)]),
        dumps({"keys": [[0, bytes(16), b"\xc1"]], "kind": "kotoba-page", "rows": [], "format": 1}),
        dumps({"keys": [], "kind": "kotoba-page", "rows": [], "format": 2}),
    ],
    ids=["deep", "long", "large", "no entry", "later format"],
)
def test_a_hostile_root_is_refused(root: bytes) -> None:
    with pytest.raises(BackupDamaged):
        decode_page(zstd.compress(archive([(digest_of(root), root)])))


@pytest.mark.parametrize(
    "block",
    [
        b"",
        dumps({"kind": "node"}),
        first_node_block(["a\0b"], {}, bytes(16)),
        first_node_block([], {"nested": [[1]]}, bytes(16)),  # type: ignore[list-item]
        first_node_block([], {}, bytes(16))[:-1] + dumps({"a": CBORTag(35, "(a*)*")}),
        first_node_block([], {}, bytes(16))[:-1] + dumps({"a": CBORTag(42, b"\0no")}),
        updated(ADA, 4).block,
    ],
)
def test_a_block_that_the_database_would_not_write_is_refused(block: bytes) -> None:
    with pytest.raises(BackupDamaged, match="not a valid node or edge"):
        content_of(created(block, 1))


def test_a_segment_builder_fills_well_below_the_page_size_limit() -> None:
    draft, large = SegmentBuilder(), vertex("a" * (1 << 20), 1)
    while not draft.is_full:
        draft.add([large])
    assert len(decode_page(encode_page(draft.page)[1])) == 4


@pytest.mark.parametrize(
    ("block", "told"),
    [
        (b"\x9f" * (15 << 20), "may take 1048576 bytes"),
        (first_node_block([f"L{n:03}" for n in range(101)], {}, bytes(16)), "at most 100"),
        (first_node_block([], {"many": [0] * (1 << 20)}, bytes(16)), "may take 1048576 bytes"),
        (first_edge_block("L" * 257, bytes(32), bytes(32), {}, bytes(16)), "256"),
    ],
    ids=["bytes", "labels", "items", "label"],
)
def test_an_entity_beyond_the_limits_of_writes_is_refused(block: bytes, told: str) -> None:
    with pytest.raises(BackupDamaged, match=f"bafy.* exceeds the limits of a write.*{told}"):
        bounded_content_of(created(block, 1), LimitConfig())


def test_an_entity_at_the_write_limits_is_accepted() -> None:
    labels = [f"{n:0256}" for n in range(100)]
    row = created(first_node_block(labels, {"many": [0] * 10_000}, bytes(16)), 1)
    assert bounded_content_of(row, LimitConfig()) == content_of(row)
