"""Tests a real server with default settings under a memory cap, with every kind of load at once."""

import json
import os
import random
import re
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import httpx
import neo4j
import pytest

from kotoba_server.daemon.dev_cluster import LocalCluster, free_run
from tests.prerequisites import missing

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.full]

MIB = 1 << 20
CAP_BYTES = 2048 * MIB
WITHIN_S = 600.0
"""Limit for each step. Only a failing test waits that long."""

NO_REUSE = httpx.Limits(max_keepalive_connections=0)
"""The server may close an idle connection just as a slow client reuses it."""

WORDS = [random.Random(seed).randbytes(100).hex() for seed in range(500)]
TEXT = " ".join(WORDS)
"""100 kB."""
PAGES = "UNWIND range(1, $count) AS i CREATE (:{} {{batch: $batch, text: $text + ' ' + i}})"
ITEMS = "UNWIND range(1, $count) AS i CREATE (:Item {batch: $batch, n: i})"
SORT = "UNWIND range(1, 12000) AS i WITH $text + i AS t ORDER BY t RETURN count(t)"
GROUP = "UNWIND range(1, 5500) AS i RETURN count(DISTINCT $text + i)"
SCAN = "MATCH (p:Page) RETURN count(p.batch)"
TEXT_SEARCH = "CALL db.index.fulltext.queryNodes('pages', $word, {limit: 1}) YIELD score RETURN 1"
VECTOR_SEARCH = "CALL db.index.vector.queryNodes('points', 1, range(1, 512)) YIELD score RETURN 1"


@pytest.fixture
def cgroup():
    """A group inside this process's own, so that the limits of that one still apply."""
    groups = Path("/proc/self/cgroup")
    own = re.search(r":memory:/(.*)", groups.read_text()) if groups.exists() else None
    if own is None:
        missing("cgroup", "there is no memory controller of cgroup v1")
    group = Path("/sys/fs/cgroup/memory", own[1], f"kotoba-test-{os.getpid()}")
    try:
        group.mkdir()
    except OSError as error:
        missing("cgroup", str(error))
    try:
        (group / "memory.limit_in_bytes").write_text(str(CAP_BYTES))
        (group / "memory.swappiness").write_text("0")
        yield group
    finally:
        group.rmdir()


@pytest.fixture
def cluster(cgroup, tmp_path):
    options = {"partition_count": 8, "timeout_ms": 60_000}
    local = LocalCluster(1, folder=tmp_path, options=options, bolt_port=free_run(1))
    # The server must find the cap itself.
    enter = 'echo $$ > "$0" && unset KOTOBA_MEMORY_BYTES_MAX && exec "$@"'
    local.nodes["node1"].command[:0] = ["sh", "-c", enter, str(cgroup / "cgroup.procs")]
    with local:
        local.wait_ready(WITHIN_S)
        yield local


class Load:
    """Clients that repeat a request for as long as it is refused for now."""

    def __init__(self, http, driver):
        self.http, self.driver = http, driver
        self.acknowledged = {}
        self.refusals = Counter()
        self.is_over = threading.Event()

    def post(self, statement, **parameters):
        request = {"statement": statement, "parameters": parameters, "timeout_ms": 600_000}
        body = json.dumps(request, ensure_ascii=False).encode()
        deadline, headers = time.monotonic() + WITHIN_S, {"content-type": "application/json"}
        while True:
            response = self.http.post("/v1/cypher", content=body, headers=headers)
            if response.status_code != 503:
                assert response.status_code == 200, response.text
                return response.json()["rows"]
            self._pause(response.json().get("name"), deadline)

    def bolt(self, statement, **parameters):
        deadline = time.monotonic() + WITHIN_S
        while True:
            try:
                with self.driver.session() as session:
                    return session.run(statement, parameters).values()
            except neo4j.exceptions.TransientError:
                self._pause("bolt", deadline)

    def _pause(self, cause, deadline):
        self.refusals[cause] += 1
        assert time.monotonic() < deadline, self.refusals
        time.sleep(min(0.25 * self.refusals[cause], 3))

    def write(self, statement, batch, count, **parameters):
        self.post(statement, batch=batch, count=count, **parameters)
        self.acknowledged[batch] = count

    def write_steadily(self):
        while not self.is_over.wait(0.2):
            self.write(ITEMS, f"small {len(self.acknowledged)}", 1)

    def metric(self, name):
        lines = self.http.get("/metrics").text.splitlines()
        return next(float(line.split()[-1]) for line in lines if line.startswith(f"{name} "))

    def until(self, condition):
        deadline = time.monotonic() + WITHIN_S
        while not condition():
            assert time.monotonic() < deadline
            time.sleep(0.5)

    def stored(self):
        return dict(self.post("MATCH (n) WHERE n.batch IS NOT NULL RETURN n.batch, count(*)"))


def fill(load):
    """Bring the search indexes and the column cache close to their limits of 512 MiB."""
    load.post("CREATE FULLTEXT INDEX pages FOR (p:Page) ON EACH [p.text]")
    load.post("CREATE VECTOR INDEX points FOR (p:Point) ON p.v")
    load.write(
        "UNWIND range(1, $count) AS i CREATE (:Point {batch: $batch, v: range(i, i + 511)})",
        "points",
        1_000,
    )
    for batch in range(9):
        load.write(PAGES.format("Page" if batch < 6 else "Draft"), f"fill {batch}", 500, text=TEXT)
    assert load.post(TEXT_SEARCH, word=WORDS[0]) == [[1]]
    load.until(lambda: load.stored() and load.metric("kotoba_column_cache_bytes") > 400 * MIB)
    load.until(lambda: load.metric("kotoba_search_index_bytes") > 400 * MIB)


def storm(load):
    """Run every kind of large request at the same time, each until it has succeeded.

    The writes take the graph to 590 MB, beyond the column cache's memory.
    """
    wide, size = "x" * (90 * MIB) + "😀", "RETURN $text IS NULL"
    reads = [
        *[(load.post, size, {"text": wide}, False)] * 2,
        (load.bolt, size, {"text": wide}, False),
        *[(load.post, SORT, {"text": TEXT[:10_000]}, 12_000)] * 2,
        *[(load.post, GROUP, {"text": TEXT[:10_000] + "😀"}, 5_500)] * 2,
        (load.post, SCAN, {}, 3_000),
        (load.post, TEXT_SEARCH, {"word": WORDS[1]}, 1),
        (load.post, VECTOR_SEARCH, {}, 1),
    ]
    with ThreadPoolExecutor(len(reads) + 4) as pool:
        steady = pool.submit(load.write_steadily)
        try:
            writes = [
                pool.submit(load.write, ITEMS, "items", 150_000),
                pool.submit(load.write, PAGES.format("Draft"), "drafts 1", 700, text=TEXT),
                pool.submit(load.write, PAGES.format("Draft"), "drafts 2", 700, text=TEXT),
            ]
            answers = [pool.submit(send, text, **given) for send, text, given, _ in reads]
            assert [answer.result() for answer in answers] == [[[read[-1]]] for read in reads]
            for write in writes:
                write.result()
        finally:
            load.is_over.set()
        steady.result()


def test_a_capped_server_survives_all_loads_at_once_and_loses_nothing(cluster, cgroup):
    server = cluster.nodes["node1"]
    with (
        httpx.Client(
            base_url=server.url, timeout=WITHIN_S, trust_env=False, limits=NO_REUSE
        ) as http,
        neo4j.GraphDatabase.driver(f"bolt://{server.bolt_address}") as driver,
    ):
        load = Load(http, driver)
        assert load.metric("kotoba_memory_budget_bytes") == CAP_BYTES
        fill(load)
        storm(load)
        assert load.refusals["memory_bytes_max"]
        assert load.metric('kotoba_memory_evicted_bytes_total{share="column_cache"}') > 400 * MIB
        assert load.stored() == load.acknowledged

        status = Path(f"/proc/{server.process.pid}/status").read_text()
        peak = int(re.search(r"VmHWM:\s*(\d+) kB", status)[1]) << 10
        print(f"peak {peak // MIB} MiB; refusals {dict(load.refusals)}")
        assert peak < CAP_BYTES
        assert "oom_kill 0" in (cgroup / "memory.oom_control").read_text()

        cluster.kill("node1")
        cluster.start("node1")
        cluster.wait_ready(WITHIN_S)
        assert load.stored() == load.acknowledged
