"""Changes the partition count from 64 to 12 and back as the manual says, under a driver's load."""

import time
from concurrent.futures import Future, ThreadPoolExecutor
from itertools import count
from pathlib import Path
from threading import Event
from typing import Final

import neo4j
import pytest
from neo4j.exceptions import DriverError, ForbiddenOnReadOnlyDatabase, TransientError

from kotoba_server.daemon.dev_cluster import HOST
from tests.documents import ROOT, Shell
from tests.sessions import play, ports_for, session_of, wait_until_ready

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.full, pytest.mark.timeout(300)]

DOCUMENT: Final = ROOT / "docs/operate/deployment.md"
OLD: Final = (
    "kotoba-cluster --node-id=old --address=127.0.0.1:8080 --bolt-address=127.0.0.1:7687 "
    "--primary-addresses=http://127.0.0.1:8081 &"
)
WRITE: Final = """
MERGE (a:Item {number: $number}) MERGE (b:Item {number: $number / 2}) MERGE (a)-[r:HALF]->(b)
RETURN elementId(a), elementId(r), elementId(b), id(a), id(r)
"""
READ: Final = """
MATCH (a:Item)-[r:HALF]->(b)
RETURN a.number, elementId(a), elementId(r), elementId(b), id(a), id(r)
"""
WRITES_PER_PHASE: Final = 50
PHASE_S: Final = 60


class Load:
    """A writer that turns to the other cluster whenever one refuses it as read-only."""

    def __init__(self, drivers: list[neo4j.Driver]) -> None:
        self.acknowledged: dict[int, list[object]] = {}
        self.counts = [0, 0]
        """The acknowledged writes of each cluster."""
        self.is_over = Event()
        self._drivers = drivers
        self._last_error: Exception | None = None

    def run(self) -> None:
        at = 0
        for number in count():  # no number is sent twice, so a lost write stays missing
            if self.is_over.wait(0.01):
                return
            try:
                with self._drivers[at].session(database="neo4j") as session:
                    ids = session.run(WRITE, number=number).single(strict=True).values()
            except ForbiddenOnReadOnlyDatabase:
                at = 1 - at
            except (TransientError, DriverError) as error:
                self._last_error = error
            else:
                self.acknowledged[number] = ids
                self.counts[at] += 1

    def wait_for_writes(self, at: int, running: Future[None]) -> None:
        wanted, deadline = self.counts[at] + WRITES_PER_PHASE, time.monotonic() + PHASE_S
        while self.counts[at] < wanted:
            assert not running.done(), running.result()
            assert time.monotonic() < deadline, f"writes have stopped: {self._last_error!r}"
            time.sleep(0.1)

    def require_all_in(self, at: int) -> None:
        expected = dict(self.acknowledged)
        records = self._drivers[at].execute_query(READ, database_="neo4j", routing_="r").records
        found = {number: ids for number, *ids in records}
        assert len(found) == len(records), "a node or a relationship is there twice"
        assert {number: found.get(number) for number in expected} == expected


def test_a_cluster_goes_from_64_partitions_to_12_and_back_under_load(tmp_path: Path) -> None:
    ports = ports_for(8080, 8081)
    with (
        Shell(tmp_path, ports) as shell,
        neo4j.GraphDatabase.driver(f"neo4j://{HOST}:{ports[7687]}") as old,
        neo4j.GraphDatabase.driver(f"neo4j://{HOST}:{ports[7688]}") as new,
        ThreadPoolExecutor(1) as pool,
    ):
        shell.run(OLD)
        wait_until_ready([ports[8080]])
        old.execute_query("CREATE CONSTRAINT FOR (n:Item) REQUIRE n.number IS UNIQUE")
        load = Load([old, new])
        running = pool.submit(load.run)
        try:
            load.wait_for_writes(0, running)
            play(session_of(DOCUMENT, under="Change the partition count"), shell)
            load.wait_for_writes(1, running)
            assert "12 partitions" in shell.run("new status")
            load.require_all_in(1)
            assert shell.do("kotoba standby switch").startswith("open")
            load.wait_for_writes(0, running)
        finally:
            load.is_over.set()
        running.result()
        assert "64 partitions" in shell.run("kotoba status")
        load.require_all_in(0)
