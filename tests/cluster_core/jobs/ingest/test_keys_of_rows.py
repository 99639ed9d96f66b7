"""Tests of ingest encoding and counting: the vectorized and row-by-row paths must agree."""

import asyncio
from collections.abc import Iterator
from contextlib import suppress
from itertools import chain
from operator import mod
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock, Mock, patch

import msgspec
import numpy as np
import pytest

from cluster_core.common.config import ClusterConfig, LimitConfig
from cluster_core.common.partitions import Partitions
from cluster_core.common.resources.memory import MemoryBudget
from cluster_core.common.types import GroupId
from cluster_core.errors import BackupDamaged, Conflict, StorageFailed, TooLarge
from cluster_core.graph.indexes.derived import Pair
from cluster_core.graph.model.blocks import (
    digest_of,
    encode_columns,
    encode_label,
    encode_labels,
    encode_properties,
    first_edge_block,
    first_node_block,
    link_of,
)
from cluster_core.graph.model.records import VERTEX, edge_form, record_kind, vertex_form
from cluster_core.graph.model.temporal import from_text
from cluster_core.graph.model.value_gate import OPEN_GATE
from cluster_core.graph.model.values import are_all_scalar, are_simple
from cluster_core.jobs.archive.column_pages import ColumnPage, decode_columns, is_column_page
from cluster_core.jobs.archive.rows import ChecksumKind, Row, sum_of, sum_of_digests
from cluster_core.jobs.archive.segments import FirstVersionBatch, Segment, encode_page
from cluster_core.jobs.ingest import key_buffer, partitions, segment_loader, verifier
from cluster_core.jobs.ingest.batch_encoder import BatchEncoder
from cluster_core.jobs.ingest.job import Tally
from cluster_core.jobs.ingest.key_buffer import LINGER_S, PAGES_GATHERED, KeyBuffer
from cluster_core.jobs.ingest.pair_batch import PairBatch
from cluster_core.jobs.ingest.segment_loader import SegmentLoader, pairs_of
from cluster_core.jobs.ingest.step_cache import StepCache
from cluster_core.jobs.ingest.tally import CountContext, RecordCounter, count_entries
from cluster_core.storage import keys
from tests.cluster_core.jobs.archive.examples import columns_of, created, vertex
from tests.simulation.harness.world import World, play

ADA, BOB = vertex("Ada", 1).entity, vertex("Bob", 1).entity
SIMPLE: dict[str, Any] = {"a": 1, "b": "x", "cc": 0.5, "d": True}
OTHERS: dict[str, Any] = {
    "list": [1, from_text("duration", "P1D")],
    "day": from_text("date", "2020-01-31"),
    "raw": b"\0",
    "link": link_of(ADA),
}
ONE, SEVEN = Partitions(0, 1), Partitions(300, 7)
LIMITS = LimitConfig()

USUAL = [
    first_edge_block("A", ADA, BOB, SIMPLE, bytes(16)),
    first_node_block(["A", "B"], SIMPLE, bytes(16)),
    first_node_block([], {}, bytes(16)),
    first_node_block(["A"], {"text": "x" * 900}, bytes(16)),
    *(first_edge_block(label, BOB, ADA, {}, bytes(16)) for label in ("é" * 12, "100%b", "L" * 250)),
    *(first_edge_block(letter * 23, ADA, ADA, {"é" * 128: 1}, bytes(16)) for letter in "AB"),
    first_edge_block("B", BOB, BOB, OTHERS, bytes(16)),
]
UNUSUAL = [
    first_edge_block("A", ADA, BOB, {"n" * 257: 1}, bytes(16)),
    first_edge_block("L" * 257, ADA, BOB, {}, bytes(16)),
    first_edge_block("A", ADA, BOB, {"list": [1] * 1_100}, bytes(16)),
    first_node_block(["A"], {"é" * 129: 1}, bytes(16)),
    first_node_block(["jproperties"], {}, bytes(16)),
    *(first_node_block(["A"], {name: "x" * 300}, bytes(16)) for name in ("", "a\0b")),
    first_node_block([chr(letter) for letter in range(1, 102)], {}, bytes(16)),
]


def damaged(block: bytes) -> Iterator[bytes]:
    yield block + b"\0"
    for at in range(len(block)):
        yield block[:at]
        for bits in (0x01, 0x20, 0x41, 0x80):
            yield block[:at] + bytes([block[at] ^ bits]) + block[at + 1 :]


def sorted_pairs(some: list[PairBatch]) -> list[Pair]:
    return sorted(pair for pairs in some for pair in pairs)


def packed(rows: list[Row]) -> tuple[list[Pair], list[Row]]:
    """The pairs of those that go the short way, and the others."""
    packing = BatchEncoder(SEVEN, LIMITS)
    others = [rows[place] for place in packing.add(FirstVersionBatch.among(rows)[0])]
    return sorted_pairs(packing.pairs), others


@pytest.mark.slow
def test_the_fast_path_produces_the_same_keys_as_the_general_path() -> None:
    blocks = dict.fromkeys((*USUAL, *UNUSUAL, *chain(*(damaged(USUAL[n]) for n in (0, 1, -1)))))
    rows = [created(block, 255 + number) for number, block in enumerate(blocks)]
    pairs, others = packed(rows)
    left = {row.block for row in others}
    assert left.isdisjoint(USUAL)
    assert left.issuperset(UNUSUAL)
    usual = [row for row in rows if row.block not in left]
    assert pairs == sorted(pair for row in usual for pair in pairs_of(row, SEVEN, LIMITS))
    for row in rows:  # whatever comes with it
        alone = ([], [row]) if row.block in left else (sorted(pairs_of(row, SEVEN, LIMITS)), [])
        assert packed([row]) == alone


async def loaded_pairs(page: bytes, limits: LimitConfig = LIMITS) -> list[Pair]:
    """The pairs that a server sends to the partitions for a page of a bulk load."""
    ingest = Mock(partitions=SEVEN, put=AsyncMock())
    loader = SegmentLoader(
        ingest, Mock(), Mock(), ClusterConfig(limits=limits), MemoryBudget(), OPEN_GATE
    )
    await loader.load_firsts(page, 1, 255)
    return sorted_pairs([PairBatch.decode(piece.run) for piece in ingest.put.call_args.args[0]])


def test_segments_are_sent_together_but_a_damaged_one_fails_alone() -> None:
    ingest = Mock(partitions=SEVEN, put=AsyncMock())
    rows = [created(block, 5) for block in (USUAL[0][:-1], *USUAL)]

    async def restore(_: World) -> None:
        loader = SegmentLoader(ingest, Mock(), Mock(), ClusterConfig(), MemoryBudget(), OPEN_GATE)
        loads = (loader.load(Segment([row]), 1, 5, keeps_keys=True) for row in rows)
        outcomes = await asyncio.gather(*loads, return_exceptions=True)
        assert list(map(type, outcomes)) == [BackupDamaged, *[Tally] * len(USUAL)]

    play(0, restore, nodes=1)
    ingest.put.assert_awaited_once()
    sent = sorted_pairs([PairBatch.decode(piece.run) for piece in ingest.put.call_args.args[0]])
    assert sent == sorted(pair for row in rows[1:] for pair in pairs_of(row, SEVEN, LIMITS))


def column_page(label: bytes, properties: bytes) -> bytes:
    """A page with a usual edge, and one with these encoded fields."""
    page, fields = ColumnPage(255), ([bytes(16)] * 2, [ADA] * 2, [BOB] * 2, [b"\xa0", properties])
    labels = [encode_label("A"), label]
    blocks = map(mod, map(edge_form, labels), zip(*fields, strict=True))
    page.add_edges(map(digest_of, blocks), labels, *fields)
    return page.encode()


async def test_a_column_page_gives_the_same_pairs_as_its_rows() -> None:
    rows = [created(block, 255) for block in (*USUAL, *UNUSUAL[2:5:2])]
    with patch.object(segment_loader, "USUAL_BYTES_PER_TURN", 1_000):
        found = await loaded_pairs(columns_of(rows, 255).encode())
    assert found == sorted(pair for row in rows for pair in pairs_of(row, SEVEN, LIMITS))


@pytest.mark.slow
async def test_a_column_page_is_refused_whenever_a_segment_of_its_rows_is() -> None:
    async def outcome(page: bytes) -> object:
        try:
            return await loaded_pairs(page, LimitConfig(entity_bytes_max=1_024))
        except (BackupDamaged, TooLarge) as error:
            return type(error)

    label, properties = encode_label("AB"), encode_properties(SIMPLE)
    others = ({"n" * 257: 1}, {"a": "x" * 900}, {"a": "x" * 800}, {"": 1}, OTHERS)
    cases = [(it, properties) for it in (*damaged(label), encode_label("L" * 257))]
    cases += [(label, it) for it in (*damaged(properties), *map(encode_properties, others))]
    kinds = set()
    for fields in cases:
        page = decode_columns(packed := column_page(*fields), 255)
        segment = Segment([created(page.block(edge), 255) for edge in range(2)])
        found = await outcome(packed)
        assert found == await outcome(encode_page(segment)[1])
        kinds.add(found if isinstance(found, type) else list)
    assert kinds == {list, BackupDamaged, TooLarge}


def test_a_damaged_or_misplaced_column_page_is_refused() -> None:
    page = columns_of([created(block, 5) for block in USUAL[:2]], 5)
    packed = page.encode()
    for other in filter(is_column_page, damaged(packed)):
        with suppress(BackupDamaged):
            assert decode_columns(other, 5) == page  # a frame's header has bits without effect
    with pytest.raises(BackupDamaged, match="written at its as_of"):
        decode_columns(packed, 6)
    for name in ("labels", "properties", "ids", "nonces", "sources", "targets"):
        shorter = msgspec.structs.replace(page, **{name: getattr(page, name)[:-1]})
        with pytest.raises(BackupDamaged, match="differ in length"):
            decode_columns(shorter.encode(), 5)


def stored(table: bytes) -> tuple[list[Pair], list[Pair]]:
    """All versions in order, and those that live. Of each third key the newest is a deletion, and
    of each third an older one is."""
    rows = [created(block, 5) for block in (*USUAL, *UNUSUAL[2:5:2])]
    pairs = [pair for row in rows for pair in pairs_of(row, ONE, LIMITS) if pair[0][2:3] == table]
    times = [None, 9, 2] * len(pairs)
    deletions = [
        (keys.versioned(key[:-8], time), b"")
        for (key, _), time in zip(pairs, times, strict=False)
        if time
    ]
    living = [pair for pair, time in zip(pairs, times, strict=False) if time != 9]
    return sorted(pairs + deletions), sorted(living)


def columns(pairs: list[Pair]) -> tuple[list[bytes], list[bytes]]:
    return [key for key, _ in pairs], [value for _, value in pairs]


@pytest.mark.parametrize("indexes", [{}, {"A": (("a", 1),)}])
@pytest.mark.parametrize("checksum", ChecksumKind)
def test_record_checksums_match_on_both_paths(indexes: Any, checksum: ChecksumKind) -> None:
    versions, living = stored(keys.ENTITY)
    quickly, slowly = (
        RecordCounter(CountContext(1, ONE, indexes, {}, 9, checksum)) for _ in range(2)
    )
    tally, vertices = quickly.count(*columns(versions))
    assert tally == Tally() + slowly._count_each(living)
    assert sorted_pairs(quickly.pairs) == sorted_pairs(slowly.pairs)
    ids = [keys.entity_id(key) for key, record in living if record_kind(record) == VERTEX]
    assert vertices.tolist() == list(map(int.from_bytes, ids))
    assert (tally.vertices, tally.edges) == (3, 5)


def test_indexed_vertices_get_the_same_entries_in_batches() -> None:
    values = [1, 1.0, "x", "x" * 2_000, True, float("nan"), [1, 2], *OTHERS.values()]
    maps = [{}, *({"a": value, "b": number} for number, value in enumerate(values))]
    blocks = [
        first_node_block(labels, properties, bytes(16))
        for labels in ([], ["A"], ["B"], ["C"], ["A", "B"], ["B", "C"])
        for properties in maps
    ]
    rows = [created(block, 255 + number) for number, block in enumerate(blocks)]
    records = sorted(pairs_of(row, ONE, LIMITS)[0] for row in rows)
    indexes: Any = {"A": (("a", 1), (("a", "b"), 2))}
    unique = {"A": ((3, ("a",)), (4, ("absent",))), "B": ((5, ("b",)), (6, ("a", "b")))}
    context = CountContext(1, SEVEN, indexes, unique, 511, ChecksumKind.ROW_HASHES)
    quickly, slowly = RecordCounter(context), RecordCounter(context)
    with patch.object(quickly, "_count_each", wraps=quickly._count_each) as singly:
        tally, _ = quickly.count(*columns(records))
    singly.assert_called_once_with([])
    assert tally == Tally() + slowly._count_each(records)
    assert sorted_pairs(quickly.pairs) == sorted_pairs(slowly.pairs)


async def test_a_step_sends_each_partition_one_run_of_unique_keys() -> None:
    blocks = [first_node_block(["A"], {"a": number}, bytes(16)) for number in range(300)]
    records = sorted(pairs_of(created(block, 5), ONE, LIMITS)[0] for block in blocks)
    engine = Mock()
    engine.read.side_effect = [columns(records[at : at + 100]) for at in range(0, 400, 100)]
    unique = {"A": ((1, ("a",)),)}
    evaluation = Mock(indexes={}, unique_indexes=unique, edge_indexes={}, constraints={})
    step = verifier._VerifyRequest(1, 1, 9, keys.ENTITY, False)
    checking = verifier.IngestVerifier(Mock(partitions=SEVEN), engine)
    tally, pieces, rest = await checking._count(evaluation, step, Mock())
    contested = [piece for piece in pieces if piece.is_contested]
    assert [piece.group for piece in contested] == list(SEVEN.groups)
    assert sum(len(PairBatch.decode(piece.run)) for piece in contested) == tally.vertices == 300
    assert rest == b""


def test_each_kind_of_checksum_is_verified_as_its_sender_computes_it() -> None:
    rows = [created(block, 5) for block in USUAL]
    records = sorted(pairs_of(row, ONE, LIMITS)[0] for row in rows)
    sent = {False: sum_of(rows), True: sum_of_digests(row.entity for row in rows)}
    for is_bulk_load, total in sent.items():
        checksum = ChecksumKind.of_ingest(is_bulk_load=is_bulk_load)
        tally, _ = RecordCounter(CountContext(1, ONE, {}, {}, 9, checksum)).count(*columns(records))
        assert int.from_bytes(tally.total) == total


def test_records_of_any_length_and_ending_are_counted_in_batches() -> None:
    texts = [{"a": "x" * size + end} for size in range(236, 250) for end in ("x", "\0\0")]
    rows = [created(first_edge_block("A", ADA, BOB, it, bytes(16)), 5) for it in (*texts, {"a": 0})]
    counter = RecordCounter(CountContext(1, ONE, {}, {}, 9, ChecksumKind.ENTITY_DIGESTS))
    with patch.object(counter, "_count_each", wraps=counter._count_each) as singly:
        tally, _ = counter.count(*columns(sorted(pairs_of(row, ONE, LIMITS)[0] for row in rows)))
    singly.assert_called_once_with([])
    assert int.from_bytes(tally.total) == sum_of_digests(row.entity for row in rows)


def test_an_edge_whose_record_has_changed_is_not_counted() -> None:
    key, record = pairs_of(created(USUAL[0], 5), ONE, LIMITS)[0]
    with pytest.raises(StorageFailed, match="damaged"):
        RecordCounter(CountContext(1, ONE, {}, {}, 9, ChecksumKind.ROW_HASHES)).count(
            [key], [record[:5] + b"x" + record[6:]]
        )


def test_only_live_entries_are_counted() -> None:
    versions, living = stored(keys.OUT)
    tally, vertices = count_entries(*columns(versions))
    assert Tally() + tally == sum(
        (count_entries([key], [b"1"]).tally for key, _ in living), Tally()
    )
    assert sorted(vertices.tolist()) == [int.from_bytes(key[3:11]) for key, _ in living]


def test_the_entry_checksum_detects_bit_flips_and_swapped_fields() -> None:
    def checksum(*entries: bytes) -> Tally:
        timed = [keys.versioned(entry, 5) for entry in entries]
        return Tally() + count_entries(timed, [b"1"] * len(timed)).tally

    entry = keys.out_edge(1, ADA, "KNOWS", BOB, bytes(8))
    number, size = int.from_bytes(entry), len(entry)
    flipped = [(number ^ 1 << bit).to_bytes(size) for bit in range(8 * (size - 2))]
    assert len(set(map(checksum, (entry, *flipped)))) == 1 + len(flipped)
    other = keys.out_edge(1, BOB, "KNOWS", ADA, b"\1" * 8)
    crossed = entry[:-8] + other[-8:], other[:-8] + entry[-8:]
    assert checksum(entry, other) != checksum(*crossed)


def test_a_vertex_counts_as_present_only_once_it_was_scanned() -> None:
    ids = np.array([0, 5, 7, 1 << 63, (1 << 63) + 1, (1 << 64) - 1], np.uint64)
    passed = verifier._Vertices(SimpleNamespace(), 1)  # type: ignore[arg-type]
    assert passed.lacks(ids).tolist() == ids.tolist()
    for step in (ids[:2], ids[:0], ids[:2], ids[3:4], ids[1:4]):  # again, and too late
        passed.add(step)
    assert passed.lacks(ids).tolist() == ids[[2, 4, 5]].tolist()


def test_scanned_vertices_outlast_the_writing_of_a_large_partition_but_not_for_ever() -> None:
    found = []

    async def keep(_: World) -> None:
        passed = verifier.IngestVerifier(Mock(), Mock())._passed
        passed.keep(1, Mock())
        await asyncio.sleep(3 * partitions.TIMEOUT_S)
        found.append(passed.take(1) is not None)
        brief: StepCache[int] = StepCache(1.0)
        brief.keep(1, 7)
        await asyncio.sleep(2)
        found.append(brief.take(1) is not None)

    play(0, keep, nodes=1)
    assert found == [True, False]


def test_bulk_load_blocks_equal_those_of_regular_operations() -> None:
    nonce = b"%b" * 8
    plain: list[dict[str, Any]] = [{}, {"b": "%", "aa": -1, "c": True}]
    many = {"é" * number: 1e300 for number in range(1, 30)}
    for properties in (plain[:1], [SIMPLE] * 2, plain, [*plain, SIMPLE, {"a": -0.0}, many, OTHERS]):
        fields = {name: [one.get(name) for one in properties] for name in chain(*properties)}
        for one, encoded in zip(properties, encode_columns(fields, len(properties)), strict=True):
            edge = edge_form(encode_label("100%b")) % (nonce, ADA, BOB, encoded)
            assert edge == first_edge_block("100%b", ADA, BOB, one, nonce)
            node = vertex_form(encode_labels(["B", "%s", "B"])) % (nonce, encoded)
            assert node == first_node_block(["%s", "B"], one, nonce)


@pytest.mark.parametrize(
    "value", ["x", "José", "\ud800", 1 << 63, 0.5, float("nan"), None, [1], b""]
)
def test_a_property_batch_is_simple_if_each_member_is(value: Any) -> None:
    assert are_all_scalar([*SIMPLE.values(), value]) == are_simple({"v": value})


def test_chunks_are_small_and_cover_all_pairs() -> None:
    sizes = [10, 1 << 20, *[1_000] * 500]
    pairs = [(keys.entity(1 + n % 2, n.to_bytes(8)), bytes(s)) for n, s in enumerate(sizes)]
    pairs.append((keys.unique(1, b"key"), ADA))
    found: list[Pair] = []
    batches = [PairBatch.of(pairs), PairBatch.of([])]
    pieces = partitions.pieces_of(batches, 1, lingers=False, pages=4)
    assert [(it.group, it.pages) for it in pieces if it.pages] == [(1, 4), (2, 4)]
    for piece in pieces:
        run = list(PairBatch.decode(piece.run))
        assert len(run) == 1 or len(piece.run) <= partitions.PIECE_BYTES
        assert {key[:2] for key, _ in run} == {keys.group_prefix(piece.group)}
        assert piece.is_contested == (run == pairs[-1:])
        found += run
    assert sorted(found) == sorted(pairs)


async def test_waiting_runs_are_batched_by_turn_and_fail_together() -> None:
    loaded: list[tuple[int, list[bytes]]] = []
    large = bytes(key_buffer.ENTRY_BYTES)

    async def load(group: GroupId, turn: int, runs: list[bytes]) -> None:
        loaded.append((turn, runs))
        if turn == 1:
            raise Conflict("this restore is over")

    add = KeyBuffer(load, len).add
    brought = [(1, b"x"), (2, b"b"), (1, b"y"), (2, large), (2, b"c")]
    adding = (add(1, turn, run, lingers=False) for turn, run in brought)
    errors = await asyncio.gather(*adding, return_exceptions=True)
    assert [bool(error) for error in errors] == [True, False, True, False, False]
    assert loaded == [(1, [b"x", b"y"]), (2, [b"b", large]), (2, [b"c"])]


def test_pages_are_batched_as_long_as_more_keep_arriving() -> None:
    loaded: list[int] = []

    async def load(group: GroupId, turn: int, runs: list[bytes]) -> None:
        loaded.append(len(runs))

    async def bring(_: World) -> None:
        add, adding = KeyBuffer(load, len).add, []
        for pause_s in (*[LINGER_S / 2] * (PAGES_GATHERED + 1), 2 * LINGER_S, 0):
            adding.append(asyncio.ensure_future(add(1, 1, b"run", lingers=True)))
            await asyncio.sleep(pause_s)
        await asyncio.gather(*adding)

    play(0, bring, nodes=1)
    assert loaded == [PAGES_GATHERED, 2, 1]
