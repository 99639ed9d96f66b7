"""Tests of the scan of a full backup, against a model of the entities' histories."""

from hashlib import sha256
from random import Random

import pytest
from msgspec.structs import replace

from cluster_core.common.hlc import first_of_ms
from cluster_core.common.partitions import Partitions
from cluster_core.common.ports import DATA
from cluster_core.errors import BackupDamaged
from cluster_core.jobs.archive.manifests import Span
from cluster_core.jobs.archive.rows import content_of, record_of, row_of, sum_of
from cluster_core.jobs.archive.segments import SegmentBuilder
from cluster_core.jobs.backup import scanner
from cluster_core.jobs.backup.positions import fraction_before, fraction_of_all, in_first_pass
from cluster_core.jobs.backup.scanner import BackupScanner
from cluster_core.jobs.backup.segment_reader import POSITION_BYTES_MAX
from cluster_core.storage import MemoryEngine, keys
from tests.cluster_core.jobs.archive.examples import deleted, edge, updated, vertex
from tests.seeds import reported_seed

PARTITIONS = Partitions(0, 1)
UPTO, RECENT_MS = first_of_ms(12), 5
ADA = vertex("Ada", 1)


def record_in(row):
    return record_of(row, content_of(row).kind) if row.version else b""


def store_of(versions):
    engine = MemoryEngine()
    batch = engine.batch()
    for row, record in versions:
        entity = keys.entity(PARTITIONS.groups[0], row.entity)
        batch.put(DATA, keys.versioned(entity, row.written), record)
    engine.write(batch)
    return engine


def scanner_of(engine, **options):
    return BackupScanner(engine, PARTITIONS, 0, Span("c1", None, UPTO), RECENT_MS, **options)


def rows_in(steps):
    return [row for found in steps for row in found.rows]


def history_of(random):
    first, *later = map(first_of_ms, sorted(random.sample(range(1, 16), random.randint(1, 4))))
    node = vertex(random.randbytes(8).hex(), first)
    rows = [random.choice((node, edge(ADA, node, first)))]
    for time in later:
        change = deleted if time == later[-1] and random.random() < 0.7 else updated
        rows.append(change(rows[-1], time))
    return rows


def archived(history):
    rows = [row for row in history if row.written <= UPTO]
    if rows and rows[-1].version:
        return [replace(rows[-1], replaced=None)]
    if rows and rows[-1].written > UPTO - first_of_ms(RECENT_MS):
        return [replace(rows[-2], replaced=None), rows[-1]]
    return []


def page_at(engine, position, rows_max):
    draft = SegmentBuilder(rows_max)
    scan = scanner_of(engine, room=draft.room)
    for found in scan.everything(position):
        draft.add(found.rows)
        if draft.is_full:
            return draft.page.rows, found.position
    return draft.page.rows, scan.next_pass


def test_pages_have_each_row_once_and_a_second_replica_agrees(monkeypatch):
    random = Random(reported_seed())
    for _ in range(25):
        histories = [history_of(random) for _ in range(20)]
        engine = store_of((row, record_in(row)) for rows in histories for row in rows)
        position, rows_max, found = b"", random.choice((1, 3, 100)), []
        while position is not None:
            monkeypatch.setattr(scanner, "RUN_BYTES", random.choice((1, 500, 9_000)))
            rows, following = page_at(engine, position, rows_max)
            assert sum_of(rows_in(scanner_of(engine).rows(position, following))) == sum_of(rows)
            deletions = sum(row.version is None for row in rows)
            assert len(rows) <= rows_max + bool(deletions)
            assert len(position) <= POSITION_BYTES_MAX
            assert 2 * deletions in (0, len(rows))
            found, position = found + rows, following
        expected = [row for history in histories for row in archived(history)]
        assert by_entity(found) == by_entity(expected)


def by_entity(rows):
    return sorted(rows, key=lambda row: row.entity)


@pytest.mark.parametrize(
    "row", [ADA, edge(ADA, ADA, 2), updated(ADA, 2)], ids=["node", "edge", "later"]
)
def test_a_record_is_refused_unless_it_matches_its_hash(row):
    intact, entity = record_in(row), row.entity[:8]
    damaged = [intact[:size] for size in range(1, len(intact))]
    damaged += [bytes((form,)) + intact[1:] for form in range(16)]
    damaged += [
        intact[:at] + bytes((byte ^ 1,)) + intact[at + 1 :] for at, byte in enumerate(intact)
    ]
    for record in damaged:
        try:
            read = row_of(entity, row.written, record)
            matches = read.entity[:8] == entity and read.version == sha256(read.block).digest()
        except Exception:
            matches = False
        steps = scanner_of(store_of([(row, record)])).everything(b"")
        if matches:  # only a second replica can tell, if the row differs at all
            assert rows_in(steps) == [read]
        else:
            with pytest.raises(BackupDamaged, match=f"{entity.hex()} does not match its hash"):
                rows_in(steps)


def test_a_position_tells_how_much_of_its_partition_is_copied():
    quarter = b"E\x40" + bytes(7) + keys.ALL_VERSIONS
    full = (b"", b"Dkey", quarter, in_first_pass(bytes(8), quarter), b"G" + quarter, None)
    assert [fraction_before(position, None, 9) for position in full] == [0, 0, 0.25, 0.25, 1, 1]
    increment = (b"", keys.change(1, 15, bytes(8))[2:], b"Wkey", b"\xffDkey")
    assert [fraction_before(position, 10, 20) for position in increment] == [0, 0.5, 1, 1]


def test_an_empty_database_does_not_count_as_progress():
    empty = [(0, 1.0)] * 64
    assert fraction_of_all(empty) == fraction_of_all([(0, 0.0)]) == 0
    assert fraction_of_all([*empty, (100, 1.0), (50, 0.5), (0, 0.0), (0, 0.0)]) == 150 / 400
