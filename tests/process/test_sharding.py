"""Tests a real cluster whose graph exceeds the cache's budget while it grows from three to six."""

import re
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from random import Random
from statistics import fmean

import pytest

from benchmarks.availability.failover.turnover import until_at_rest
from cluster_core.coordinator.derived.search.indexes import LOOK_EVERY_S
from kotoba_client import Client, Request
from kotoba_server.daemon.dev_cluster import LocalCluster
from tests.seeds import reported_seed
from tests.waiting import eventually

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.full]

WITHIN_S = 240.0
"""The limit for each step. Only a failing test waits that long."""
BUDGET_BYTES = 2 << 20
COUNT, GROUPS, DIMENSIONS = 6_000, 4, 16
OPTIONS = {"partition_count": 12, "column_cache_bytes_max": BUDGET_BYTES}
SHARES = ("kotoba_column_cache_property_bytes", "kotoba_search_index_bytes")

LOAD = """
UNWIND $docs AS doc CREATE (d:Doc) SET d = doc WITH collect(d) AS ring
UNWIND ring AS d WITH d, ring[d.n - 1] AS before CREATE (before)-[:CITES]->(d)
"""
TRANSFER = """
MATCH (a:Doc {n: $a}), (b:Doc {n: $b}) SET a.balance = a.balance - 1, b.balance = b.balance + 1
"""
GROUPED = "MATCH (d:Doc) RETURN d.group AS g, count(*), sum(d.n), sum(d.balance) ORDER BY g"
HOP = "MATCH (a:Doc)-[:CITES]->(b) RETURN count(*), sum(a.n * b.n), sum(a.balance + b.balance)"
TOP = "MATCH (d:Doc) RETURN d.n ORDER BY d.rank DESC LIMIT 5"
WORDS = "CALL db.index.fulltext.queryNodes('words', 'rare') YIELD node, score RETURN node.n, score"
NEAR = "CALL db.index.vector.queryNodes('near', 1, $v) YIELD node RETURN node.n"


def documents(random):
    return [
        {
            "n": n,
            "group": n % GROUPS,
            "rank": random.random(),
            "balance": 0,
            "text": " ".join(["rare"] * (n % 97 == 0) * (1 + n % 5) + ["common"] * (1 + n % 9)),
            "v": [random.gauss(0, 1) for _ in range(DIMENSIONS)],
            "padding": random.randbytes(200).hex(),
        }
        for n in range(COUNT)
    ]


def rows(db, statement, **parameters):
    return [list(row) for row in db.cypher(statement, parameters).rows]


def metric(db, name):
    text = db.ask(Request(method="GET", path="/metrics", timed=False)).text
    return float(re.search(rf"^{name}(?:_total)? (\S+)$", text, re.MULTILINE)[1])


class Load:
    """Transfers within a group, so that sums stay the same, and reads with known answers."""

    def __init__(self, db, seed):
        self.random = Random(seed)
        self.docs = docs = documents(self.random)
        db.cypher("CREATE CONSTRAINT FOR (d:Doc) REQUIRE d.n IS UNIQUE")
        db.cypher("CREATE FULLTEXT INDEX words FOR (d:Doc) ON EACH [d.text]")
        db.cypher("CREATE VECTOR INDEX near FOR (d:Doc) ON d.v")
        db.cypher(LOAD, {"docs": docs})
        groups = [range(group, COUNT, GROUPS) for group in range(GROUPS)]
        self.expected = {
            GROUPED: [[it.start, len(it), sum(it), 0] for it in groups],
            HOP: [[COUNT, sum(n * (n - 1) for n in range(COUNT)), 0]],
            TOP: [[it["n"]] for it in sorted(docs, key=lambda it: -it["rank"])[:5]],
        }
        self.scores = dict(rows(db, WORDS))
        assert sorted(self.scores) == list(range(0, COUNT, 97))
        self.balances = Counter()
        self.rounds = 0

    def check(self, db):
        for statement, expected in self.expected.items():
            assert rows(db, statement) == expected, statement
        assert sorted(rows(db, WORDS)) == sorted(map(list, self.scores.items()))
        doc = self.random.choice(self.docs)
        assert rows(db, NEAR, v=doc["v"]) == [[doc["n"]]]

    def run(self, servers, is_over):
        while not is_over.is_set():
            db = servers[self.rounds % len(servers)]
            a, b = self.random.sample(range(self.rounds % GROUPS, COUNT, GROUPS), 2)
            db.cypher(TRANSFER, {"a": a, "b": b})
            self.balances.update({a: -1, b: 1})
            self.check(db)
            self.rounds += 1
            is_over.wait(0.1)  # leaves the machine to the moves


def test_shares_fall_and_answers_stay_right_while_a_cluster_doubles(tmp_path):
    with LocalCluster(3, folder=tmp_path, options=OPTIONS) as cluster, ExitStack() as stack:

        def connect(url):
            return stack.enter_context(Client(url, timeout_s=WITHIN_S))

        def shares(db):
            return [metric(db, name) for name in SHARES]

        cluster.wait_ready(WITHIN_S)
        servers = list(map(connect, cluster.urls))
        load = Load(servers[0], reported_seed())
        for db in servers:
            db.cypher("CALL db.awaitIndexes()")  # or else a peer may answer a search
            load.check(db)

        def whole_shares():
            """The size of search indexes is reported periodically, so it may be that of a build."""
            earlier = shares(servers[0])
            time.sleep(2 * LOOK_EVERY_S)
            return all(earlier) and all(shares(db) == earlier for db in servers) and earlier

        whole = eventually(whole_shares, WITHIN_S, "all servers report the whole graph")
        assert whole[0] > BUDGET_BYTES

        def have_halved():
            """A server has half of the partitions on average, and may have one or two more."""
            by_metric = zip(whole, *map(shares, servers), strict=True)
            return all(
                0 < min(now) <= max(now) < 0.75 * then and fmean(now) < 0.55 * then
                for then, *now in by_metric
            )

        is_over = threading.Event()
        with ThreadPoolExecutor(1) as pool:
            running = pool.submit(load.run, servers, is_over)

            def until(condition, what):
                eventually(lambda: running.done() or condition(), WITHIN_S, what)

            try:
                for node in [cluster.add() for _ in range(3)]:
                    cluster.start(node.node_id)
                cluster.wait_ready(WITHIN_S)
                servers += map(connect, cluster.urls[3:])
                until_at_rest(cluster)
                until(have_halved, "every share has fallen")
                last = load.rounds + len(servers)
                until(lambda: load.rounds > last, "every server has coordinated")
            finally:
                is_over.set()
                running.result()

        print(
            "shares:",
            [[f"{a / b:.0%}" for a, b in zip(shares(db), whole, strict=True)] for db in servers],
        )
        for name in ("fragment_rows", "gathered_rows"):
            assert sum(metric(db, f"kotoba_column_cache_{name}") for db in servers) > 0
        changed = {n: balance for n, balance in load.balances.items() if balance}
        for db in servers:
            found = rows(db, "MATCH (d:Doc) WHERE d.balance <> 0 RETURN d.n, d.balance")
            assert sorted(found) == sorted(map(list, changed.items()))
