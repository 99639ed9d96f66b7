"""Tests of the statement statistics over HTTP, Bolt and the command line."""

import asyncio
import shlex

import pytest

import kotoba_client
from cluster_core.coordinator.statements.activity import reports
from kotoba_server.cli import run
from kotoba_server.cli.client import client_app
from kotoba_server.gateway.access import digest_of
from tests.app.test_running_transactions import over_bolt
from tests.fuzz.runs import KEY, serving

pytestmark = pytest.mark.slow

MERGE = "MERGE (:`[b]It's` {id: 7})"


async def test_the_command_line_suggests_a_command_that_ends_its_advice(capsys, monkeypatch):
    async with serving(keys=False) as (cluster, address):

        async def kotoba(*words):
            arguments = ["--url", f"http://{address}", *words]
            assert await asyncio.to_thread(run, client_app, "kotoba", arguments) == 0
            return capsys.readouterr().out

        await over_bolt(cluster, "UNWIND range(1, 300) AS i CREATE (:`[b]It's` {id: i})")
        await over_bolt(cluster, MERGE)
        printed = await kotoba("statements")
        assert MERGE.replace("7", "?") in printed
        _, _, _, *suggested = shlex.split(printed.splitlines()[-1])
        await kotoba(*suggested)
        rows = await over_bolt(cluster, "CALL kotoba.statements()")
        assert (len(rows), [row for row in rows if row["advice"]]) == (3, [])
        monkeypatch.setattr(reports, "_MERGE_CALLS_MIN", 1)
        *_, benefit, command = (await kotoba("statements")).splitlines()
        assert benefit.startswith("if [b]It's.id is unique, a constraint would have sped up MERGE")
        await kotoba(*shlex.split(command)[3:])
        assert "would have" not in await kotoba("statements")
        await kotoba("statements", "reset")
        assert "no statement that you may see has run in database neo4j" in await kotoba(
            "statements"
        )


async def test_only_an_admin_sees_the_statements_of_other_keys():
    async with serving(keys=True) as (cluster, address):
        for key in ("a" * 64, "b" * 64):
            await cluster.create_key("shop", "reader", digest_of(key))
        owner, other, admin = (
            kotoba_client.AsyncClient(f"http://{address}", api_key=key)
            for key in ("a" * 64, "b" * 64, KEY)
        )
        async with owner, other, admin:
            await owner.cypher("RETURN 1 AS one")
            await owner.cypher("RETURN 2 AS two")
            assert (await other.reset_statement_statistics()).unreachable == []
            seen = [await client.statement_statistics(limit=1) for client in (owner, other, admin)]
            assert [report.statement_count for report in seen] == [2, 0, 2]
            assert [summary.plan.name for summary in seen[0].statements] == ["Result"]
