"""The cost of the query log: a server's CPU time for each read by key, over all its threads.

Two single servers, one with the log, serve one client in alternating rounds. The result is the
median over pairs of adjacent rounds.
"""

from __future__ import annotations

import tempfile
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from http.client import HTTPConnection
from statistics import median
from typing import Annotated, Final, NamedTuple

import orjson
import typer
from neo4j import GraphDatabase

from benchmarks.harness.command import say
from benchmarks.harness.usage import cpu_s
from kotoba_server.daemon.dev_cluster import LocalCluster, free_ports

_KEYS: Final = 500
_READ: Final = "MATCH (a:Account {id: $id}) RETURN a.balance"
_FILL: Final = "UNWIND range(0, $last) AS id CREATE (a:Account {id: id, balance: 0}) RETURN a"


class _Server(NamedTuple):
    cluster: LocalCluster
    reads: dict[str, Callable[[int], object]]

    def round_s(self, workload: str) -> float:
        """Read each key, and return the CPU time of one read."""
        (before_s,) = cpu_s(self.cluster)
        for key in range(_KEYS):
            self.reads[workload](key)
        return (cpu_s(self.cluster)[0] - before_s) / _KEYS


@contextmanager
def _server(**options: object) -> Iterator[_Server]:
    def request(method: str, path: str, body: bytes | None = None) -> None:
        connection.request(method, path, body, {"content-type": "application/json"})
        response = connection.getresponse()
        content = response.read()
        assert response.status == 200, content

    def over_http(key: int) -> None:
        request("POST", "/v1/cypher", orjson.dumps({"statement": _READ, "parameters": {"id": key}}))

    with LocalCluster(1, options=options, bolt_port=free_ports(1)[0]) as cluster:
        cluster.wait_ready()
        node = cluster.nodes["node1"]
        with (
            closing(HTTPConnection(node.address)) as connection,
            GraphDatabase.driver(f"bolt://{node.bolt_address}") as driver,
            driver.session() as session,
        ):
            session.run("CREATE CONSTRAINT FOR (a:Account) REQUIRE a.id IS UNIQUE").consume()
            cids = [row["a"].element_id for row in session.run(_FILL, last=_KEYS - 1)]
            reads: dict[str, Callable[[int], object]] = {
                "Bolt": lambda key: session.run(_READ, id=key).single(strict=True),
                "Bolt, in a transaction": lambda key: driver.execute_query(_READ, id=key),
                "`POST /v1/cypher`": over_http,
                "`GET /v1/nodes/{cid}`": lambda key: request("GET", f"/v1/nodes/{cids[key]}"),
            }
            yield _Server(cluster, reads)


def main(
    *, pairs: Annotated[int, typer.Option(min=1, help="Pairs of rounds for each workload.")] = 30
) -> None:
    """Measure the CPU time of a read by key, without and with the query log."""
    with (
        tempfile.TemporaryDirectory(prefix="kotoba-bench-") as folder,
        _server() as plain,
        _server(query_log_dir=folder) as logged,
    ):
        print("| Read by key | CPU, µs | With the query log |\n| --- | ---: | ---: |")
        for workload in plain.reads:
            say(workload)
            rounds = [(plain.round_s(workload), logged.round_s(workload)) for _ in range(pairs)]
            plain_s = median(off_s for off_s, _ in rounds)
            ratio = median(on_s / off_s for off_s, on_s in rounds)
            print(f"| {workload} | {1e6 * plain_s:,.0f} | {ratio:.2f} times |")
