"""Runs the openCypher TCK on an in-process server: ``make tck TCK=<folder> [ONLY=<pattern>]``.

A scenario passes only if its columns, rows and side effects match, or the type, phase and detail of
its error. Time is virtual, so nothing waits or times out on a busy machine. Known failures are
listed in ``failing.txt``. Any other failure fails the run, and so does a listed scenario that
passes.
"""

import argparse
import asyncio
import logging
import random
import sys
import traceback
from collections import Counter
from dataclasses import replace
from itertools import cycle
from pathlib import Path
from typing import Final, cast
from unittest.mock import patch

from pytest import MonkeyPatch  # noqa: PT013

from cluster_core.cluster import KotobaCluster
from cluster_core.common.config import ClusterConfig, StorageConfig
from cluster_core.common.reports.activity import DATABASE
from cluster_core.coordinator.statements.execution.store import cache_access
from cluster_core.cypher.prepared import offloading
from cluster_core.search.workers import SearchRuntime
from tests.garbage import collect_rarely
from tests.simulation.harness.clock import SimClock
from tests.simulation.harness.eager_cache import ANY_SAVING, shrink_files
from tests.simulation.harness.forced_compilation import forced_compilation
from tests.simulation.harness.forced_sharding import forced_sharding, traffic_of
from tests.simulation.harness.loop import SimLoop
from tests.simulation.harness.world import TENANT, World
from tests.tck.scenarios import Scenario, scenarios_in
from tests.tck.trial import Trial

__all__ = ["main"]

FAILING: Final = Path(__file__).with_name("failing.txt")
CACHE_BYTES: Final = {
    "on": 1 << 30,
    "off": 0,
    "evicting": 300,  # a few rows
    "reopened": 1 << 30,
    "sharded": 1 << 30,
    "compiled": 1 << 30,
}
ON_A_NAMED_DATABASE: Final = ("off", "reopened")
"""These modes cover both the store and the cache of a database other than ``neo4j``."""


async def _started(config: ClusterConfig, database: str) -> KotobaCluster:
    """Start a server with an empty database that has the partition count of ``config``."""
    partition_count = config.partition_count
    if database != DATABASE:
        config = replace(config, partition_count=1)  # a forgotten offset then misses the partition
    clock = SimClock(asyncio.get_running_loop())
    node = KotobaCluster("node1", config, clock=clock, random=random.Random(0))
    node.lifecycle.search_runtime = SearchRuntime(has_threads=False)
    await node.start("node1:1")
    await node.ready()
    if database != DATABASE:
        await node.create_database(database, partition_count)
    return node


async def _run(trial: Trial, scenario: Scenario, failures: dict[str, str]) -> None:
    try:
        await trial.run(scenario)
    except Exception as error:
        is_told = isinstance(error, AssertionError) and error.args
        failures[scenario.name] = str(error) if is_told else traceback.format_exc(limit=-2)


async def _failures(
    folder: Path, scenarios: list[Scenario], config: ClusterConfig, database: str, *, reopens: bool
) -> dict[str, str]:
    """Run the scenarios and return the reason for each failure, by name."""
    failures: dict[str, str] = {}
    node = await _started(config, database)
    for scenario in scenarios:
        trial = Trial(node.database(database), folder, reopens=reopens)
        await _run(trial, scenario, failures)
        if not trial.left_empty:
            await node.stop()
            node = await _started(config, database)
    await node.stop()
    return failures


async def _sharded_failures(
    folder: Path, scenarios: list[Scenario], config: ClusterConfig, *, is_whole: bool
) -> dict[str, str]:
    """The same on three servers with one replica of each partition, which coordinate in turn."""
    failures: dict[str, str] = {}
    loop = cast("SimLoop", asyncio.get_running_loop())
    world = World(loop, 0, nodes=3, config=replace(config, replication_factor=1))
    try:
        world.start_all()
        await world.until_ready()
        for scenario, server in zip(scenarios, cycle(world.nodes), strict=False):
            trial = Trial(server.cluster.database(DATABASE), folder)
            await _run(trial, scenario, failures)
            if not trial.left_empty:
                await server.cluster.execute_cypher("MATCH (n) DETACH DELETE n")
        print(traffic := traffic_of(world))
        assert not is_whole or min(traffic) > 0, "no fragment or no gather has left a server"
        assert not loop.failures, "\n".join(loop.failures)
    finally:
        await world.close()
    return failures


def _table(scenarios: list[Scenario], failures: dict[str, str]) -> str:
    counted = Counter(one.area for one in scenarios)
    passed = Counter(one.area for one in scenarios if one.name not in failures)
    rows = [(area, count, passed[area]) for area, count in counted.items()]
    rows.append(("**all**", counted.total(), passed.total()))
    lines = ["| area | scenarios | pass |", "| --- | ---: | ---: |"]
    return "\n".join(lines + [f"| {area} | {count} | {good} |" for area, count, good in rows])


def main(arguments: list[str]) -> int:
    parser = argparse.ArgumentParser("python -m tests.tck", description=__doc__)
    parser.add_argument("folder", type=Path, help="has features/ and graphs/")
    parser.add_argument("only", nargs="?", default="", help="like clauses/set, or 'Match1:7$'")
    parser.add_argument("--cache", choices=CACHE_BYTES, default="on", help="the column cache")
    asked = parser.parse_args(arguments)
    logging.getLogger("kotoba.columns").setLevel(logging.ERROR)  # a small cache warns
    storage = StorageConfig(column_cache_bytes_max=CACHE_BYTES[asked.cache])
    config = ClusterConfig(partition_count=4, storage=storage)
    scenarios = list(scenarios_in(asked.folder, asked.only))
    if not scenarios:
        parser.error(f"there is no such scenario in {asked.folder / 'features'}")
    no_thread = patch.object(
        offloading, "LONG_CHARACTERS", sys.maxsize
    )  # no threads in virtual time
    with no_thread, MonkeyPatch.context() as small, asyncio.Runner(loop_factory=SimLoop) as runner:
        if asked.cache in ("evicting", "reopened"):
            shrink_files(small)
        if asked.cache in ("evicting", "reopened", "sharded"):
            small.setattr(cache_access, "CACHED_COST_MIN", 0)
            small.setattr(cache_access, "TRACKED_COST_MIN", 0)
            small.setattr(cache_access, "CHANGE_COST", 0)
            small.setattr(cache_access, "PREFIX_SAVING_MIN", ANY_SAVING)
        if asked.cache == "sharded":
            small.setattr(cache_access, "PATIENCE_S_MIN", 30)
            with forced_sharding():
                work = _sharded_failures(asked.folder, scenarios, config, is_whole=not asked.only)
                failures = runner.run(work)
        elif asked.cache == "compiled":
            with forced_compilation() as runs:
                work = _failures(asked.folder, scenarios, config, DATABASE, reopens=False)
                failures = runner.run(work)
            print(f"{runs['compiled']} compiled runs, {runs['declined']} declined")
            assert asked.only or runs["compiled"], "no statement was compiled"
        else:
            reopens = asked.cache == "reopened"
            database = TENANT if asked.cache in ON_A_NAMED_DATABASE else DATABASE
            work = _failures(asked.folder, scenarios, config, database, reopens=reopens)
            failures = runner.run(work)
    known = {line.partition("#")[0].strip() for line in FAILING.read_text().splitlines()}
    surprises = [one for one in scenarios if (one.name in failures) != (one.name in known)]
    for one in surprises:
        statement = next(step.statement for step in one.steps if step.text == "executing query:")
        why = failures.get(one.name, f"passes: take it out of {FAILING.name}")
        print(f"{one.name}\n  {' '.join(statement.split())[:300]}\n  {why[:600]}")
    print(_table(scenarios, failures))
    return 1 if surprises else 0


if __name__ == "__main__":
    collect_rarely()
    sys.exit(main(sys.argv[1:]))
