"""Writes the format-1 folders in this directory. It needs the code of release 333d3b2:

    git worktree add ../old 333d3b2
    python -m venv ../old/.venv && ../old/.venv/bin/pip install ../old
    PYTHONPATH=../old ../old/.venv/bin/python tests/formats/write_format_1.py

``format-1.tar.gz`` is one server, copied while it ran, and ``format-1.txt`` what that release reads
from it. ``format-1-cluster-SEED.tar.gz`` are clusters of that release's simulator, under load and
faults, after a power failure of all servers; ``facts.json`` in each has the acknowledged writes.
With the arguments ``FOLDER SEED...`` it writes only such clusters, for these seeds.
"""

import asyncio
import json
import shutil
import sys
import tarfile
from dataclasses import replace
from pathlib import Path
from tempfile import TemporaryDirectory

import format1_graph
import msgspec
from cluster_core.ports import DATA, RAFT
from tests.simulation.bank import Bank, Teller
from tests.simulation.chaos import Chaos
from tests.simulation.hubs import HUB_LIMITS, Hubs, Surveyor
from tests.simulation.librarian import Librarian
from tests.simulation.workload import Client, History
from tests.simulation.world import SIM_CONFIG, simulate

from cluster_core.replication.snapshots.staging import Manifest
from cluster_core.storage import RocksEngine, keys

SEEDS = (9, 14)


def pack(folder, archive):
    with tarfile.open(archive, "w:gz") as tar:
        for path in sorted(folder.rglob("*")):
            if path.is_file() and not path.name.startswith(("LOG", "OPTIONS", "RESERVE")):
                entry = tarfile.TarInfo(str(path.relative_to(folder)))
                entry.size = path.stat().st_size
                with path.open("rb") as file:
                    tar.addfile(entry, file)


async def write_server(work, to):
    async with format1_graph.opened(work / "running", 0) as server:
        await format1_graph.write_graph(server)
        server.engine.flush()  # the rest stays in the write-ahead log
        await format1_graph.keyed_requests(server)
        shutil.copytree(work / "running", work / "copy", ignore=shutil.ignore_patterns("RESERVE"))
    pack(work / "copy", to / "format-1.tar.gz")
    async with format1_graph.opened(work / "copy") as server:
        (to / "format-1.txt").write_text(await format1_graph.read_graph(server))


def is_installing(server):
    """True if its disk has a half-installed snapshot."""
    pairs = server.disk.families.maps[RAFT]
    staged = (pairs.get(keys.staged_transfer(group)) for group in server.world.groups)
    return any(msgspec.msgpack.decode(one, type=Manifest).replacing for one in staged if one)


def is_detaching(world):
    running = [server.founded for server in world.nodes if server.alive and server.founded]
    return any(one.intents.detaching for node in running for one in node.host.replicas.values())


def write_cluster(work, to, seed):
    """Odd seeds have three servers; even ones have five, and move replicas between them."""
    retention_ms = 1_000 if seed % 3 else 86_400_000
    replication = replace(SIM_CONFIG.replication, history_retention_ms=retention_ms)
    config = replace(SIM_CONFIG, limits=HUB_LIMITS, replication=replication)

    async def scenario(world):
        history, hubs = History(), Hubs()
        bank = Bank(world, history)
        world.start_all()
        await world.until_ready()
        await Teller(bank, "founder", attempts=20).open_accounts()
        workers = [
            *(Client(world, history, f"client{n}") for n in range(4)),
            *(Teller(bank, f"teller{n}") for n in range(2)),
            *(Surveyor(hubs, world, history, f"surveyor{n}") for n in range(2)),
            Librarian(world, history, "librarian"),
            Chaos(
                world, only=["crash", "isolate", "slow_disk"] + ["move_replicas"] * (1 - seed % 2)
            ),
        ]
        until = world.loop.time() + 20
        tasks = [asyncio.ensure_future(worker.run(until)) for worker in workers]
        await asyncio.sleep(3)
        while world.loop.time() < until - 1:
            if is_detaching(world) and any(map(is_installing, world.nodes)):
                break
            await asyncio.sleep(0.000_5)
        for server in world.nodes:  # all in one instant
            if server.disk.owner is not None:
                server.disk.owner.crash(world.random)
            copy_disk(server.disk, work / server.name)
        facts = {
            "servers": len(world.nodes),
            "stopped_ms": int(world.loop.time() * 1000),
            "accounts": [one.hex() for one in bank.accounts],
            "acknowledged": [
                (one.digest.hex(), one.version.hex(), one.partition, one.timestamp, one.created)
                for _, one in history.acknowledged
            ],
        }
        (work / "facts.json").write_text(json.dumps(facts))
        for task in tasks:
            task.cancel()

    simulate(seed, scenario, nodes=3 if seed % 2 else 5, config=config)
    pack(work, to / f"format-1-cluster-{seed}.tar.gz")


def copy_disk(disk, folder):
    engine = RocksEngine(folder)
    batch = engine.batch()
    for family in (RAFT, DATA):
        for key, value in disk.families.maps[family].items():
            batch.put(family, key, value)
    engine.write(batch)
    engine.close()


def main(arguments):
    to = Path(arguments[0]) if arguments else Path(__file__).parent
    if not arguments:
        with TemporaryDirectory() as work:
            asyncio.run(write_server(Path(work), to))
    for seed in map(int, arguments[1:] or SEEDS):
        with TemporaryDirectory() as work:
            write_cluster(Path(work), to, seed)


if __name__ == "__main__":
    main(sys.argv[1:])
