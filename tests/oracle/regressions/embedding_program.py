"""A program that uses the pytest fixture and ``KotobaCluster``, and prints what it sees as JSON.

It runs with the previous release too, so it imports only public names.
"""

import asyncio
import json
import os
from contextlib import closing, suppress
from datetime import date
from decimal import Decimal
from itertools import product
from pathlib import Path
from typing import Any, Final

import cluster_core
from kotoba_client import ProblemError
from pytest_kotoba import Database, Servers

_VARIABLES: Final = {
    "KOTOBA_STAY_OPEN": "true",
    "KOTOBA_ROW_ORDER": "created",
    "KOTOBA_IMPORT_DIR": ".",
    # The fixture ignores these.
    "KOTOBA_AUTH": "neo4j/password",
    "KOTOBA_PARTITION_COUNT": "7",
    "KOTOBA_PEERS": "not an address",
    "KOTOBA_LABEL_COUNT_MAX": "1",
}
_TEST: Final = (
    "CREATE USER guest SET PASSWORD 'long enough'",
    "UNWIND range(1, 9) AS i CREATE (:A:B {i: i})",
    "MATCH (a:A) RETURN collect(a.i)",
    "LOAD CSV FROM 'file:///rows.csv' AS row RETURN row",
    "CALL apoc.export.csv.all('out.csv', {})",
)
_UNCHANGED: Final = (
    *(None, True, 1, 2**70, 0.5, "é", b"a", [1, 2], {"a": [None]}),
    *(Path("a"), Decimal(1) / 3, [1, 1j], {"a": 1, "b": 1j}),
)
_CONVERTED: Final = (date(2020, 1, 2), (1, 2), (2**70,), {1}, range(2))
"""These become Cypher values, so only their acceptance is compared."""
_USES: Final = (
    *(f"RETURN {use}" for use in ("1", "$x", "$x IS NULL", "$x.a", "size($x)", "1 IN $x")),
    "UNWIND $x AS item RETURN item",
    "CREATE (n {x: $x}) RETURN n.x",
)


def _fixture() -> dict[str, Any]:
    os.environ.update(_VARIABLES)
    Path("rows.csv").write_text("a,b")
    with closing(Servers()) as servers, servers.database() as database, database.client() as client:
        status = client.request("GET", "/v1/status")
        limits = {name: value for name, value in status.items() if name.endswith("_max")}
        return limits | {text: _result(database, text) for text in _TEST} | {"files": os.listdir()}


def _result(database: Database, text: str) -> object:
    try:
        return database.cypher(text)
    except ProblemError as error:
        return error.code


async def _parameters() -> dict[str, str]:
    cluster = cluster_core.KotobaCluster("node1", cluster_core.ClusterConfig(partition_count=1))
    await cluster.start("unused:1")
    await cluster.ready()
    results = {}
    for text, value in product(_USES, _UNCHANGED + _CONVERTED):
        with suppress(Exception):  # A failure is an absent field: it may end, but not begin.
            rows = (await cluster.execute_cypher(text, {"x": value})).rows
            results[f"{text} with {value!r}"] = repr(rows) if value in _UNCHANGED else "accepted"
    await cluster.stop()
    assert results["RETURN $x with 1"] == "[[1]]"
    return results


if __name__ == "__main__":
    parameters = asyncio.run(_parameters())
    print(json.dumps({"embedded parameters": parameters, "pytest fixture": _fixture()}))
