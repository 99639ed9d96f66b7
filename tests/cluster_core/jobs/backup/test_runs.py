"""Tests of the reader of sorted runs."""

from contextlib import closing
from random import Random

import pytest

from cluster_core.common.ports import DATA
from cluster_core.errors import StorageFailed
from cluster_core.jobs.backup.runs import read_runs
from cluster_core.storage import MemoryEngine, RocksEngine, keys
from tests.seeds import reported_seed

BEGIN = keys.table_prefix(1, keys.ENTITY)
END = keys.after(BEGIN)


def key_of(number, written):
    return keys.versioned(keys.entity(1, number.to_bytes(8)), written)


def filled(engine, histories):
    batch = engine.batch()
    for number, history in enumerate(histories):
        for written, value in history.items():
            batch.put(DATA, key_of(number, written), value)
    engine.write(batch)
    return engine


def pairs_in(runs):
    return [pair for run in runs for pair in zip(run.keys, run.records, strict=True)]


def test_runs_agree_with_a_model_wherever_they_are_split():
    random = Random(reported_seed())
    for _ in range(200):
        histories = [
            {random.randrange(1, 20): random.randbytes(random.randrange(3)) for _ in range(count)}
            for count in random.choices((1, 2, 15), k=8)
        ]
        upto, since = random.randrange(21), random.choice((None, random.randrange(21)))
        expected = []
        for number, history in enumerate(histories):
            written = max((time for time in history if time <= upto), default=0)
            if written and (history[written] or (since is not None and written > since)):
                expected.append((key_of(number, written), history[written]))
        engine, size = filled(MemoryEngine(), histories), random.choice((1, 50, 200, 9_000))
        runs = list(read_runs(engine, BEGIN, END, upto, size, deleted_after=since))
        assert pairs_in(runs) == expected
        middle = random.choice(runs).following
        lower = read_runs(engine, BEGIN, middle, upto, deleted_after=since)
        upper = read_runs(engine, middle, END, upto, deleted_after=since)
        assert pairs_in([*lower, *upper]) == expected


def test_a_long_history_is_skipped_on_both_sides_of_the_visible_version():
    engine = filled(MemoryEngine(), [dict.fromkeys(range(1, 2_000), b"x"), {5: b"y"}])
    runs = list(read_runs(engine, BEGIN, END, 1_000, 200))
    assert pairs_in(runs) == [(key_of(0, 1_000), b"x"), (key_of(1, 5), b"y")]
    assert [run.pairs_read for run in runs] == [10, 10, 1]


def test_a_corrupt_block_is_not_taken_for_the_end(tmp_path):
    random = Random(0)
    with closing(RocksEngine(tmp_path / "store")) as engine:
        filled(engine, [{1: random.randbytes(300)} for _ in range(1_000)]).flush()
        table = max(tmp_path.rglob("*.sst"), key=lambda path: path.stat().st_size)
        with table.open("r+b") as file:
            file.seek(table.stat().st_size // 2)
            file.write(bytes(8))
        with pytest.raises(StorageFailed):
            list(read_runs(engine, BEGIN, END, 1, 1 << 20))
