"""What the stores of three replicas take for a first load: key by key, and as table files.

    python -m benchmarks.table_files --edges 800000

Restores go key by key (docs/architecture.md, *Restoring*). This says what the other way would buy:
one store is filled in each way, and the time of all its threads counted until it has merged what it
wants to. Logs, the network, and deriving the keys are left out.
"""

from __future__ import annotations

import random
import tempfile
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Annotated, Final

import typer

from benchmarks.command import say, start
from cluster_core.archive.pages import PAGE_ROWS_MAX
from cluster_core.graph.blocks import digest_of, first_edge_block
from cluster_core.graph.derived import Pair, edge_pairs, entries_of, version_pairs
from cluster_core.graph.records import EDGE, first_record
from cluster_core.ports import DATA
from cluster_core.replication.history import VERSIONED
from cluster_core.storage import keys
from cluster_core.storage.rocks import RocksEngine
from cluster_core.types import GroupId, group_of, id_of, partition_of

REPLICAS: Final = 3
PARTITIONS: Final = 64
_WRITTEN: Final = 1 << 57
_GATHERED: Final = b"Z"
_GATHERED_BYTES: Final = 40
"""Of a pair, compressed."""

_Pairs = dict[GroupId, list[Pair]]


def pairs_of_edges(edges: int) -> _Pairs:
    """Of each partition, as they come."""
    chance = random.Random(0)
    vertices = [chance.randbytes(32) for _ in range(edges // 4 + 1)]
    found: _Pairs = {group_of(partition): [] for partition in range(PARTITIONS)}
    for number in range(edges):
        source, target = chance.choices(vertices, k=2)
        block = first_edge_block("KNOWS", source, target, {"since": 2000}, number.to_bytes(16))
        edge, group = digest_of(block), group_of(partition_of(source, PARTITIONS))
        record = first_record(EDGE, edge, block)
        ((label, present),) = entries_of(group, id_of(edge), record, {}, {}, PARTITIONS)
        for pair in (
            *version_pairs(group, edge, edge, _WRITTEN, record),
            *edge_pairs(edge, "KNOWS", source, target, _WRITTEN, PARTITIONS, lives=True),
            (keys.versioned(label, _WRITTEN), present),
        ):
            found[int.from_bytes(pair[0][:2])].append(pair)
    return found


def _share(pairs: list[Pair], number: int, count: int) -> list[Pair]:
    return pairs[len(pairs) * number // count : len(pairs) * (number + 1) // count]


def key_by_key(pairs: _Pairs, rounds: int, engine: RocksEngine) -> None:
    """Each partition gets so many sorted entries."""
    _begin(engine, pairs)
    for number in range(rounds):
        for of_group in pairs.values():
            entry, batch = _share(of_group, number, rounds), engine.batch()
            batch.put_all(DATA, [key for key, _ in entry], [value for _, value in entry])
            engine.write(batch)


def write_tables(pairs: _Pairs, folder: Path, engine: RocksEngine) -> None:
    for group, of_group in pairs.items():
        writer = engine.table_writer(DATA, f"{folder}/{group}")
        for key, value in sorted(of_group):
            writer[key] = value
        writer.finish()


def ingest(pairs: _Pairs, folder: Path, engine: RocksEngine) -> None:
    """With nothing in the way, which is so in no store of a node."""
    for group in pairs:
        engine.ingest(DATA, f"{folder}/{group}")


def gather_and_ingest(pairs: _Pairs, pages: int, folder: Path, engine: RocksEngine) -> None:
    """What a page has for a partition waits there as one value, until the table has come."""
    _begin(engine, pairs)
    for number in range(pages):
        batch = engine.batch()
        for group, of_group in pairs.items():
            value = random.randbytes(_GATHERED_BYTES * len(of_group) // pages)
            batch.put(DATA, keys.table_prefix(group, _GATHERED) + number.to_bytes(4), value)
        engine.write(batch)
    for group in pairs:
        engine.ingest(DATA, f"{folder}/{group}")
        batch, gathered = engine.batch(), keys.table_prefix(group, _GATHERED)
        batch.delete_range(DATA, gathered, keys.after(gathered))
        engine.write(batch)


def _begin(engine: RocksEngine, pairs: _Pairs) -> None:
    """As the entry with which a partition begins to be restored."""
    batch = engine.batch()
    for group in pairs:
        batch.put(DATA, keys.state(group, b"mode"), b"restoring")
        for prefix in (keys.table_prefix(group, table) for table in VERSIONED):
            batch.delete_range(DATA, prefix, keys.after(prefix))
    engine.write(batch)


def seconds_of(fill: Callable[[RocksEngine], None]) -> float:
    """Of processor time, in a new store, until that is at rest."""
    with tempfile.TemporaryDirectory() as folder:
        engine, began = RocksEngine(folder), time.process_time()
        fill(engine)
        while engine.is_merging(DATA):
            time.sleep(0.1)
        took = time.process_time() - began
        engine.close()
        return took


def main(edges: Annotated[int, typer.Option(min=1)] = 800_000) -> None:
    """Fill a store with the same edges in each way."""
    say(f"the keys of {edges:,} edges")
    pairs, pages = pairs_of_edges(edges), -(-edges // PAGE_ROWS_MAX)

    def tell(way: str, once_s: float, each_s: float) -> None:
        once, each = 1e6 * once_s / edges, 1e6 * each_s / edges
        told = f"once {once:4.1f}, each replica {each:4.1f}, in all {once + REPLICAS * each:4.1f}"
        print(f"{way:28} µs an edge: {told}", flush=True)

    for together in (1, 8):
        rounds, began = -(-pages // together), time.process_time()
        runs = {
            group: [pair for n in range(rounds) for pair in sorted(_share(of_group, n, rounds))]
            for group, of_group in pairs.items()
        }
        sorting_s = time.process_time() - began
        tell(f"keys, pages by {together}", sorting_s, seconds_of(partial(key_by_key, runs, rounds)))
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        writing_s = seconds_of(partial(write_tables, pairs, folder))
        tell("tables", writing_s, seconds_of(partial(gather_and_ingest, pairs, pages, folder)))
        tell("tables, nothing in the way", writing_s, seconds_of(partial(ingest, pairs, folder)))


if __name__ == "__main__":
    start(main)
