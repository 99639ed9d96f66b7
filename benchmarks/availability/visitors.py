"""Short-lived clients for the soak: each connects, does one thing, and leaves.

A server must free whatever it kept for a connection, also if the client leaves in mid-transaction.
"""

from contextlib import suppress
from dataclasses import replace
from typing import Final

import neo4j
from websockets.exceptions import WebSocketException
from websockets.sync.client import connect

from benchmarks.harness.cypher.database import TIMEOUT_MS, Refused
from benchmarks.harness.cypher.probes import PROBES, Bench, Mode, Probe

__all__ = ["VISITORS"]


def _run_once(bench: Bench, text: str) -> None:
    with bench.connect() as execute:
        execute(text)


def _post_once(bench: Bench, text: str) -> None:
    _run_once(replace(bench, mode=Mode.HTTP), text)


def _abandon(bench: Bench, text: str) -> None:
    """Drop the connection with an open transaction and an unread result."""
    target = bench.target
    with neo4j.GraphDatabase.driver(f"bolt://{target.bolt_address}", auth=target.login) as driver:
        session = driver.session(database=target.database_name, fetch_size=10)
        session.begin_transaction(timeout=TIMEOUT_MS / 1000).run(text).peek()
    with suppress(neo4j.exceptions.DriverError):  # the driver has closed its connection
        session.close()


def _subscribe(bench: Bench, path: str) -> None:
    address = bench.kotoba.cluster.nodes["node1"].address
    try:
        with connect(f"ws://{address}{path}", proxy=None, max_queue=None) as events:
            events.recv(TIMEOUT_MS / 1000)
    except WebSocketException as error:
        raise Refused(str(error)) from error


_READ: Final = PROBES["read by key"].text
VISITORS: Final = {
    "new driver": Probe(_READ, 1, _run_once),
    "new HTTP client": Probe(_READ, 1, _post_once),
    "abandoned transaction": Probe(
        "CREATE (:Draft) WITH 1 AS one MATCH (c:Customer) RETURN c.name LIMIT 100", 0.5, _abandon
    ),
    "new subscriber": Probe("/v1/events", 0.2, _subscribe),
}
