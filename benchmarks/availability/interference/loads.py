"""The long work. Each load is a function that does one round of it.

The probes run only inside ``with probed()``, so preparation does not dilute their latencies.
"""

import time
from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext
from functools import partial
from itertools import pairwise
from tempfile import TemporaryDirectory
from typing import Final
from uuid import uuid4

from benchmarks.harness.cypher.probes import Bench
from benchmarks.harness.cypher.shop import sizes, write_csv
from kotoba_client import Client
from kotoba_server.daemon.dev_cluster import why_unsettled

__all__ = ["LOADS", "PORTABLE", "REPORT", "Load", "rehearse"]

_Probed = Callable[[], AbstractContextManager[None]]
Load = Callable[[Bench, _Probed, float], None]
"""The last argument is the duration, in seconds, of a load that has no end of its own."""

REPORT: Final = (
    "MATCH (o:Purchase)-[i:INCLUDES]->(p:Product) WHERE o.cents <> $n "
    "RETURN o.channel + ' ' + split(p.title, ' ')[0] AS line, sum(i.quantity * p.price) AS revenue "
    "ORDER BY revenue DESC LIMIT 10"
)
_BATCH: Final = (
    "UNWIND range($n, $n + 999) AS n MATCH (c:Customer {id: n % $Customer}) "
    "CREATE (c)-[:RECEIVED]->(:Voucher {code: n})"
)
_LARGE_BATCH: Final = "UNWIND range(1, 5 * $Customer) AS n CREATE (:Visit {page: n, visitor: $n})"
_ALGORITHM: Final = "CALL algo.louvain({}) YIELD communityId RETURN count(DISTINCT communityId)"
_WAIT_S: Final = 600


def rehearse(bench: Bench) -> None:
    """Run the probes, a report and a batch, and leave the graph at its size."""
    for _ in range(5):
        bench.warm_up()
    with bench.connect() as execute:
        for text in (REPORT, _BATCH, "MATCH (v:Voucher) DETACH DELETE v"):
            execute(text)


def _wait(_bench: Bench, probed: _Probed, seconds: float) -> None:
    with probed():
        time.sleep(seconds)


def _each_second(text: str, bench: Bench, probed: _Probed, seconds: float) -> None:
    with bench.connect() as execute, probed():
        end = time.monotonic() + seconds
        while (began := time.monotonic()) < end:
            execute(text)
            time.sleep(max(0, min(began + 1, end) - time.monotonic()))


def _once(text: str, bench: Bench, probed: _Probed, _seconds: float) -> None:
    with bench.connect() as execute, probed():
        execute(text)


def _backup(bench: Bench, probed: _Probed, _seconds: float) -> None:
    folder = bench.kotoba.cluster.folder / "backups"
    folder.mkdir(exist_ok=True)
    with probed():
        bench.kotoba.command("backup", "--full", str(folder))
    # A job pins history, which would hold back garbage collection.
    with Client(*bench.kotoba.cluster.urls) as client:
        for job in client.request("GET", "/v1/backups")["jobs"]:
            client.request("DELETE", f"/v1/backups/{job['id']}")


def _restore(bench: Bench, probed: _Probed, seconds: float) -> None:
    """Restore a copy of the probed database beside it."""
    _backup(bench, nullcontext, seconds)
    folder = bench.kotoba.cluster.folder / "backups"
    with probed():
        bench.kotoba.command("--database", "copy", "restore", str(folder), "--from", "neo4j")
    bench.kotoba.execute("DROP DATABASE copy WAIT", {})


def _export(bench: Bench, probed: _Probed, _seconds: float) -> None:
    with TemporaryDirectory(dir=bench.kotoba.cluster.folder) as folder, probed():
        files = (f"--{kind}={folder}/{kind}.parquet" for kind in ("nodes", "edges"))
        bench.kotoba.command("export", *files)


def _index(bench: Bench, probed: _Probed, _seconds: float) -> None:
    with probed():
        bench.kotoba.execute("CREATE INDEX cents FOR (o:Purchase) ON (o.cents)", {})
        bench.kotoba.execute("CALL db.awaitIndexes()", {})
    bench.kotoba.execute("DROP INDEX cents", {})


def _import(bench: Bench, probed: _Probed, _seconds: float) -> None:
    folder = bench.kotoba.cluster.folder
    ids = [uuid4().hex for _ in range(sizes(bench.scale)["Purchase"])]
    leads = write_csv(folder / "leads.csv", [("score:int", "id:ID"), *enumerate(ids)])
    links = write_csv(folder / "links.csv", [(":START_ID", ":END_ID"), *pairwise(ids)])
    with probed():
        bench.kotoba.command("import", "--again", f"--nodes=Lead={leads}", f"--edges=NEXT={links}")


def _cache(bench: Bench, probed: _Probed, _seconds: float) -> None:
    """Overflow the cache's tail, a quarter of its rows, so that the next scan rebuilds it."""
    database, patterns = bench.kotoba, ("()", "()-->()")
    rows = sum(database.execute(f"MATCH {shape} RETURN count(*)", {})[0][0] for shape in patterns)
    builds = database.cache_metrics()["builds_total"]
    _make_garbage(bench, max(rows // 3, 1_000))
    with probed():
        for _ in range(4 * _WAIT_S):
            database.execute("MATCH (k:Category) RETURN max(k.id)", {})
            time.sleep(0.25)
            if database.cache_metrics()["builds_total"] > builds:
                return
    raise TimeoutError("the column cache was not rebuilt")


def _gc(bench: Bench, probed: _Probed, seconds: float) -> None:
    """Restart with a retention so short that one pass over the store follows another."""
    _make_garbage(bench, sizes(bench.scale)["Purchase"])
    commands = [server.command for server in bench.kotoba.cluster.nodes.values()]
    for command in commands:
        command.append("--history-retention-ms=5000")
    bench.kotoba.restart()
    bench.warm_up()
    _wait(bench, probed, seconds)
    for command in commands:
        command.pop()
    bench.kotoba.restart()


def _make_garbage(bench: Bench, versions: int) -> None:
    size = min(1_000, sizes(bench.scale)["Purchase"])
    with bench.connect() as execute:
        for _ in range(0, versions, size):
            execute(
                f"UNWIND range(1, {size}) AS n MATCH (o:Purchase {{id: ($n + n) % $Purchase}}) "
                "SET o.cents = o.cents + 1"
            )


def _rebalance(bench: Bench, probed: _Probed, _seconds: float) -> None:
    cluster = bench.kotoba.cluster
    bench.kotoba.start_new_server()
    cluster.wait_ready(_WAIT_S)
    with probed(), Client(cluster.urls[0]) as client:
        for _ in range(_WAIT_S):  # frequent status requests would be a load of their own
            time.sleep(1)
            if why_unsettled(client) is None:
                return
    raise TimeoutError("the replicas were not rebalanced")


PORTABLE: Final[dict[str, tuple[Load, int]]] = {
    "idle": (_wait, 1),
    "reports": (partial(_each_second, REPORT), 1),
    "batches": (partial(_each_second, _BATCH), 1),
    "large-batch": (partial(_once, _LARGE_BATCH), 3),
}
"""The loads that a peer runs too."""
LOADS: Final[dict[str, tuple[Load, int]]] = {
    **PORTABLE,
    "algorithm": (partial(_once, _ALGORITHM), 20),
    "backup": (_backup, 3),
    "export": (_export, 10),
    "restore": (_restore, 3),
    "index": (_index, 5),
    "import": (_import, 3),
    "cache": (_cache, 3),
    "gc": (_gc, 1),
    "rebalance": (_rebalance, 1),
}
"""Each load with its maximum of rounds, in the order in which they run on one cluster."""
