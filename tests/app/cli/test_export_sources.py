"""Tests that record pages and queries export the same tables, from a pinned snapshot."""

import asyncio
import json
import math
import random
from unittest.mock import patch

import pytest
import pytest_asyncio

from cluster_core.errors import NoLeader, StorageFull, TooLarge, Unavailable
from cluster_core.graph.model.records import VERTEX
from cluster_core.jobs.archive import record_pages
from kotoba_client import AsyncClient
from kotoba_server.cli import run
from kotoba_server.cli.client import client_app
from kotoba_server.cli.exports import snapshot
from kotoba_server.connection.api import Api
from kotoba_server.connection.credentials import use_credentials
from kotoba_server.connection.database import use_database
from kotoba_server.importer.progress import Meter
from tests.app.cli.export_graphs import file_content, statements
from tests.fuzz.runs import KEY, serving
from tests.seeds import reported_seed

pytestmark = [pytest.mark.asyncio(loop_scope="module"), pytest.mark.slow]

PASSWORD = "correct horse"
USERS = {"root": "admin", "ada": "reader", "clerk": "reader, limited", "boss": "admin, limited"}


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def server():
    async with serving(keys=True) as (cluster, address), AsyncClient(address, api_key=KEY) as db:
        await db.cypher("CREATE ROLE limited")
        await db.cypher("DENY READ {p0} ON GRAPH * TO limited")
        for name, roles in USERS.items():
            await db.cypher(f"CREATE USER {name} SET PASSWORD '{PASSWORD}' CHANGE NOT REQUIRED")
            await db.cypher(f"GRANT ROLE {roles} TO {name}")
        await populate(db)
        yield cluster, address


async def populate(db):
    for statement, parameters in statements(random.Random(reported_seed()), 16):
        await db.cypher(statement, parameters)


@pytest.fixture
def export(server, tmp_path, monkeypatch):
    """Yield a function that gives the exported tables, and whether records were their source."""
    monkeypatch.setenv("KOTOBA_PASSWORD", PASSWORD)
    monkeypatch.setattr(record_pages, "PAGE_BYTES", 1)
    monkeypatch.setattr(snapshot, "_UNPINNED_S", 0)

    async def export(user, *options, suffix="csv", database="neo4j", status=0):
        paths = [tmp_path / f"{kind}.{suffix}" for kind in ("nodes", "edges")]
        arguments = [f"--url={server[1]}", f"--user={user}", f"--database={database}", "export"]
        arguments += [*options, *(f"--{path.stem}={path}" for path in paths)]
        with patch.object(snapshot, "_decoded", wraps=snapshot._decoded) as decode:
            assert await asyncio.to_thread(run, client_app, "kotoba", arguments) == status
        return [file_content(path) for path in paths if path.exists()], decode.called

    yield export
    use_credentials({})
    use_database(None)


@pytest.mark.parametrize("suffix", ["parquet", pytest.param("csv", marks=pytest.mark.full)])
async def test_both_sources_give_the_same_tables(export, monkeypatch, suffix):
    expected, from_records = await export("ada", suffix=suffix)
    assert not from_records
    monkeypatch.setattr(snapshot, "PAGE_ROWS", 2)  # types change in later batches
    assert await export("root", suffix=suffix) == (expected, True)


@pytest.mark.full
async def test_an_alias_of_a_second_database_is_exported_in_the_past(server, export, capsys):
    await server[0].create_database("blue", 3)
    async with AsyncClient(server[1], api_key=KEY, database="blue") as db:
        await db.cypher("CREATE ALIAS shop FOR DATABASE blue")
        await populate(db)
        expected, _ = await export("ada", "--json", database="blue")
        then = json.loads(capsys.readouterr().err)["timestamp"]
        await db.cypher("MATCH (n) DETACH DELETE n")
    empty = [[b":ID,:LABEL\n"], [b":START_ID,:END_ID,:TYPE\n"]]
    assert await export("root", database="shop") == (empty, True)
    assert await export("root", f"--as-of={then}", database="shop") == (expected, True)


@pytest.mark.full
async def test_a_denial_closes_both_sources_except_to_an_admin(export, capsys):
    assert await export("clerk", status=1) == ([], False)
    assert "may read only a part" in capsys.readouterr().err
    with patch.object(snapshot.Snapshot, "table_batches", return_value=None):
        expected, _ = await export("boss")
    assert await export("boss") == (expected, True)


@pytest.mark.full
async def test_the_snapshot_is_pinned_and_renewed_until_the_end(
    server, export, monkeypatch, capsys
):
    cluster, _ = server
    pins, put_pin = [], cluster.node.backups.pins.put

    async def put(*arguments):
        pins.append(await put_pin(*arguments))
        return pins[-1]

    monkeypatch.setattr(cluster.node.backups.pins, "put", put)
    monkeypatch.setattr(snapshot, "_PIN_EVERY_S", 0)
    await export("root", "--json")
    assert {pin.timestamp for pin in pins} == {json.loads(capsys.readouterr().err)["timestamp"]}
    assert len(pins) > cluster.config.partition_count
    assert await cluster.pins() == []


@pytest.mark.full
async def test_a_short_export_asks_for_no_pin(export, monkeypatch):
    monkeypatch.setattr(snapshot, "_UNPINNED_S", math.inf)
    with patch.object(snapshot.Snapshot, "_request_pin") as request_pin:
        await export("root")
    request_pin.assert_not_called()


@pytest.mark.full
@pytest.mark.parametrize("error", [TooLarge, StorageFull, NoLeader])
async def test_an_export_goes_on_without_its_pin(server, export, monkeypatch, error):
    expected, _ = await export("root")
    monkeypatch.setattr(snapshot, "_OPTIONAL_S", 1.0)
    with patch.object(server[0].node.backups.pins, "put", side_effect=error("refused")):
        assert (await export("root"))[0] == expected


@pytest.mark.full
@pytest.mark.parametrize("user", ["ada", "root"])
async def test_progress_rises_through_the_partitions(server, export, monkeypatch, user):
    await server[0].create_database(database := f"progress-{user}", 4)
    async with AsyncClient(server[1], api_key=KEY, database=database) as db:
        for _ in range(30):  # the nodes of one statement may share a partition, and so a page
            await db.cypher("CREATE (:Point)")
    monkeypatch.setattr(snapshot, "PAGE_ROWS", 1)
    with patch.object(Meter, "advance") as advance:
        await export(user, database=database)
    positions = [call.args[0] for call in advance.call_args_list[:30]]
    assert positions == sorted(positions)
    assert 0 < positions[0] < positions[-1] <= 1


@pytest.mark.full
async def test_an_undecodable_record_leaves_no_file_and_no_pin(server, export, monkeypatch, capsys):
    add = record_pages.RecordPageBuilder.add

    def add_truncated(builder, ids, records):
        add(builder, ids, [record[:-1] if record[0] == VERTEX else record for record in records])

    monkeypatch.setattr(record_pages.RecordPageBuilder, "add", add_truncated)
    assert await export("root", status=1) == ([], True)
    assert "is damaged" in capsys.readouterr().err
    assert await server[0].pins() == []


async def test_an_export_is_complete_without_response_headers(export, monkeypatch):
    expected, request = await export("root"), Api.request

    async def request_through_a_proxy(*arguments, **options):
        return (await request(*arguments, **options))._replace(headers={})

    monkeypatch.setattr(Api, "request", request_through_a_proxy)
    assert await export("root") == expected


@pytest.mark.full
@pytest.mark.parametrize("user", ["ada", "root"])
async def test_an_export_fails_if_its_database_is_replaced(
    server, export, monkeypatch, capsys, user
):
    replace = "CREATE OR REPLACE DATABASE nightly OPTIONS {partitions: 2} WAIT"
    query, replaced = snapshot.Snapshot._query, []

    async def query_and_replace(*arguments):
        document = await query(*arguments)
        if not replaced:
            async with AsyncClient(server[1], api_key=KEY) as db:
                replaced.append(await db.cypher(replace))
        return document

    async with AsyncClient(server[1], api_key=KEY) as db:
        await db.cypher(replace)
    async with AsyncClient(server[1], api_key=KEY, database="nightly") as db:
        await populate(db)
    monkeypatch.setattr(snapshot.Snapshot, "_query", query_and_replace)
    files, _ = await export(user, database="nightly", status=1)
    assert not files
    assert "the database nightly was replaced" in capsys.readouterr().err


@pytest.mark.full
async def test_an_export_says_that_a_busy_cluster_makes_it_slower(
    server, export, monkeypatch, capsys
):
    expected, _ = await export("ada")
    assert "slower" not in capsys.readouterr().err
    monkeypatch.setattr(snapshot, "_OPTIONAL_S", 1.0)
    with patch.object(server[0].node.backups, "page", side_effect=Unavailable("not final yet")):
        assert await export("root") == (expected, False)
    assert "several times slower" in capsys.readouterr().err
