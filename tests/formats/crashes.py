"""Golden clusters: the folders of three servers of each release, killed under writers.

``python -m tests.formats.crashes RELEASE`` writes ``crash-RELEASE.tar.gz``. It needs that release's
golden backups. The schedule leaves log entries for a later release to apply:

1. ``node3`` is killed while the cluster is empty. It will have to replay all that follows.
2. The others restore a backup, and then run transactions and consistency checks.
3. ``node2`` is paused, so ``node1`` appends entries that it cannot commit. Then both are killed.
"""

import asyncio
import itertools
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

import httpx

from kotoba_server.daemon.dev_cluster import LocalCluster
from tests.formats.backups import PARTITIONS, answer, graph_questions
from tests.formats.folder import NOT_OF_THE_STORE, unpack
from tests.formats.releases import (
    PATIENCE_S,
    client_of,
    is_at_least,
    pack,
    restore,
    send,
    servers_of,
    until,
)

__all__ = ["COPIES", "TRANSFER"]

WRITERS: Final = 4
COPIES: Final = 3
TRANSFER: Final = (
    "MATCH (a), (b) WHERE elementId(a) = $payer AND elementId(b) = $payee "
    "SET a.balance = a.balance - 1, b.balance = b.balance + 1 "
    "CREATE (a)-[:PAID {number: $number}]->(b) "
    f"WITH a UNWIND range(1, {COPIES}) AS copy CREATE (:Copy {{number: $number, copy: copy}})"
)
ACKNOWLEDGED_MIN: Final = 24
CHECK_INTERVAL_MS: Final = 1_000


async def _open_accounts(http: httpx.AsyncClient) -> list[tuple[str, str]]:
    """Return a pair of accounts for each writer, in different partitions."""
    accounts: dict[int, list[str]] = {partition: [] for partition in range(PARTITIONS)}
    operation = {"op": "create_node", "labels": ["Account"], "properties": {"balance": 0}}
    while min(map(len, accounts.values())) < WRITERS:
        created = await send(http, "POST", "/v1/operations?forward=true", operation)
        accounts[created["partition"]].append(created["cid"])
    return list(zip(accounts[0], accounts[1], strict=False))


async def _transfer_until_killed(
    http: httpx.AsyncClient, pair: tuple[str, str], numbers: Iterator[int], acknowledged: list[int]
) -> None:
    for number in numbers:
        payer, payee = pair if number % 3 else reversed(pair)
        parameters = {"payer": payer, "payee": payee, "number": number}
        body = {"statement": TRANSFER, "parameters": parameters}
        try:
            response = await http.post("/v1/cypher", json=body)
        except httpx.TransportError:
            return
        if response.is_success:
            acknowledged.append(number)


async def _crash(cluster: LocalCluster, target: Path) -> dict[str, Any]:
    acknowledged: list[int] = []

    async def has_enough() -> bool:
        return len(acknowledged) >= ACKNOWLEDGED_MIN

    async with client_of(cluster.urls[0]) as http:
        await restore(http, target, forget_keys=True)
        restored = [(question, await answer(http, question)) for question in graph_questions()]
        pairs = await _open_accounts(http)
        await asyncio.sleep(4 * CHECK_INTERVAL_MS / 1000)  # every group gets a checkpoint
        numbers = itertools.count()
        async with asyncio.TaskGroup() as writers:
            for pair in pairs:
                writers.create_task(_transfer_until_killed(http, pair, numbers, acknowledged))
            await until(has_enough)
            cluster.pause("node2")
            await asyncio.sleep(0.5)
            cluster.kill("node1")
            cluster.kill("node2")
    return {"restored": restored, "pairs": pairs, "acknowledged": sorted(acknowledged)}


def record(release: str) -> None:
    with TemporaryDirectory() as temporary:
        work = Path(temporary)
        target = unpack(f"backups-{release}", work / "backups") / "neo4j"
        check = "consistency_check" if is_at_least(release, "0.9.0") else "full_sync"
        options = {
            "partition_count": PARTITIONS,
            "backup_targets": target,
            f"{check}_interval_ms": CHECK_INTERVAL_MS,
        }
        with servers_of(release, 3, work, options) as cluster:
            cluster.wait_settled(PATIENCE_S)
            cluster.kill("node3")
            cluster.wait_leader(PATIENCE_S)
            facts = asyncio.run(_crash(cluster, target))
        facts["addresses"] = {name: server.address for name, server in cluster.nodes.items()}
        facts["killed_ms"] = time.time_ns() // 1_000_000
        files = (
            path
            for path in work.glob("node?/*")
            if path.is_file() and not path.name.startswith(NOT_OF_THE_STORE)
        )
        pack(f"crash-{release}", work, files, facts)


if __name__ == "__main__":
    record(sys.argv[1])
