"""Tests that this release takes over a killed cluster of every release, after a full stop."""

import asyncio
import logging
from collections import Counter
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager, closing
from pathlib import Path
from typing import Any

import httpx
import pytest

from cluster_core.cluster import KotobaCluster
from cluster_core.common.config import ClusterConfig, ReplicationConfig, StorageConfig
from cluster_core.common.types import group_of
from cluster_core.raft.messages import CHECKPOINT, Entry
from cluster_core.replication.command import decode_command
from cluster_core.replication.log_store import LogStore
from cluster_core.replication.replica import read_applied
from cluster_core.storage import RocksEngine
from cluster_core.topology.membership.handshake import SPOKEN
from tests.formats.backups import PARTITIONS, answer, graph_questions
from tests.formats.crashes import COPIES, TRANSFER
from tests.formats.direct_transport import DirectTransport
from tests.formats.folder import unpack
from tests.formats.releases import ClockFrom, client_of, cypher, facts_of, recorded, send, until
from tests.previous_release import PREVIOUS_REPORTS

IN_THE_GATE = ("0.2.0", "0.7.0")
CRASHES = [
    pytest.param(release, marks=() if release in IN_THE_GATE else pytest.mark.full)
    for release in recorded("crash")
]
# No consistency check: it would repair a replica before the test sees the difference.
CONFIG = ClusterConfig(
    replication=ReplicationConfig(consistency_check_interval_ms=10**9),
    storage=StorageConfig(reserve_bytes=0),
)


@asynccontextmanager
async def restarted(folder: Path, facts: Any) -> AsyncIterator[list[httpx.AsyncClient]]:
    """Start all servers ten minutes after the crash, and yield a client of each."""
    addresses, network = facts["addresses"], {}
    clock = ClockFrom(facts["killed_ms"] + 600_000)
    async with AsyncExitStack() as stack:
        servers = []
        for name, address in addresses.items():
            server = KotobaCluster(
                name,
                CONFIG,
                data_dir=folder / name,
                peers=[peer for peer in addresses.values() if peer != address],
                transport=DirectTransport(network),
                clock=clock,
            )
            await server.start(address)
            stack.push_async_callback(server.stop)
            servers.append(server)
        await asyncio.gather(*(server.ready() for server in servers))
        yield [await stack.enter_async_context(client_of(server)) for server in servers]


async def whole_transfers(http: httpx.AsyncClient) -> set[int]:
    """Return the numbers of the transfers, and check that each has all of its effects once."""
    ends = "RETURN r.number, elementId(a), elementId(b) ORDER BY r.number"
    paid = await cypher(http, f"MATCH (a:Account) WITH a MATCH (a)-[r:PAID]->(b) {ends}")
    assert paid == await cypher(http, f"MATCH (b:Account) WITH b MATCH (b)<-[r:PAID]-(a) {ends}")
    copies = await cypher(http, "MATCH (c:Copy) RETURN c.number, count(*) ORDER BY c.number")
    assert copies == [[number, COPIES] for number, _, _ in paid]
    balances = Counter(payee for _, _, payee in paid)
    balances.subtract(payer for _, payer, _ in paid)
    stored = await cypher(http, "MATCH (a:Account) RETURN elementId(a), a.balance")
    assert Counter(dict(stored)) == balances
    return {number for number, _, _ in paid}


async def until_it_has_caught_up(http: httpx.AsyncClient) -> None:
    """Wait for the newest cluster version, and until the server's own replicas have the graph."""

    async def has_caught_up() -> bool:
        for question in graph_questions():
            local = question | {"body": question["body"] | {"consistency": "eventual"}}
            found = await answer(http, local)
            if not isinstance(found, list) or found != await answer(http, question):
                return False
        status = await send(http, "GET", "/v1/status")
        return status["upgrade"]["cluster_version"] == SPOKEN.newest

    await until(has_caught_up)


@pytest.mark.slow
@pytest.mark.parametrize("release", CRASHES)
async def test_the_cluster_continues_with_every_acknowledged_write(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, release: str
) -> None:
    facts = facts_of(f"crash-{release}")
    async with restarted(unpack(f"crash-{release}", tmp_path), facts) as clients:
        for http in clients:
            await until_it_has_caught_up(http)
        transfers = await whole_transfers(clients[0])
        assert transfers >= set(facts["acknowledged"])
        for question, restored in facts["restored"]:
            found = await answer(clients[0], question)
            assert [row for row in found if row in restored] == restored
        # These also meet the intents of the transfers that the crash interrupted.
        for position, (payer, payee) in enumerate(facts["pairs"]):
            number = -1 - position
            parameters = {"payer": payer, "payee": payee, "number": number}
            body = {"statement": TRANSFER, "parameters": parameters}
            await send(clients[position % len(clients)], "POST", "/v1/cypher", body)
            transfers.add(number)
        for http in clients:
            await until_it_has_caught_up(http)
            assert await whole_transfers(http) == transfers
        duplicate = {"statement": "CREATE (:Book {isbn: 1, title: 'A copy'})"}
        assert (await clients[-1].post("/v1/cypher", json=duplicate)).status_code == 409
    assert not [record for record in caplog.records if record.levelno >= logging.ERROR]


def entries_after(engine: RocksEngine, group: int, index: int) -> list[Entry]:
    log = LogStore(engine, group)
    assert log.first_index() <= index + 1, "a snapshot would replace the entries"
    return log.entries(index + 1, log.last_index() + 1, 2**40)


@pytest.mark.parametrize("release", recorded("crash"))
def test_the_folders_leave_log_entries_of_each_kind_to_apply(tmp_path: Path, release: str) -> None:
    unpack(f"crash-{release}", tmp_path)
    with (
        closing(RocksEngine(tmp_path / "node1")) as ahead,
        closing(RocksEngine(tmp_path / "node3")) as behind,
    ):
        own, missed = [], []
        for group in map(group_of, range(PARTITIONS)):
            own += entries_after(ahead, group, read_applied(ahead, group)[0])
            missed += entries_after(ahead, group, read_applied(behind, group)[0])
    assert any(entry.data and not entry.kind for entry in own)
    assert any(entry.kind == CHECKPOINT for entry in missed)
    commands = [decode_command(entry.data) for entry in missed if entry.data and not entry.kind]
    assert any(command.prepared for command in commands)
    assert any(command.table for command in commands), "of the restore"


def test_the_gate_and_the_previous_release_have_their_clusters() -> None:
    assert {*IN_THE_GATE, PREVIOUS_REPORTS} <= set(recorded("crash"))
