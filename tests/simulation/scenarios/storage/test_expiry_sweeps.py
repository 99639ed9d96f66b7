"""Tests on one server what a sweep reads, skips and reports."""

import asyncio
from dataclasses import replace
from math import inf
from unittest.mock import patch

import pytest

from cluster_core.catalog.schema import expiry_policies
from cluster_core.cluster import KotobaCluster
from cluster_core.coordinator.statements.execution import expiry
from cluster_core.cypher.errors import CypherError
from cluster_core.storage import keys
from cluster_core.storage.dead_spans import SkippingScan
from tests.simulation.checks.invariants.view import Views
from tests.simulation.harness.world import play
from tests.simulation.schedules.database_backups import Site
from tests.simulation.schedules.expiry import CONFIG, HOUR_MS, LEVELS, Sessions
from tests.simulation.schedules.steps import held

pytestmark = pytest.mark.slow

LABELS = pytest.mark.parametrize("label", ["Session", "VISIT"])
STATUS = (
    "CALL kotoba.expiry.list() YIELD deleted, overdue, error RETURN deleted, overdue.hours, error"
)


def play_sweeps(scenario, label="Session", **limits):
    async def with_sessions(world):
        sessions = Sessions(await Site(world).start(), label)
        await sessions.index()
        await scenario(sessions, world.nodes[0])

    replication = replace(CONFIG.replication, history_retention_ms=10_000)
    config = replace(CONFIG, limits=replace(CONFIG.limits, **limits), replication=replication)
    play(0, with_sessions, nodes=1, config=config)


async def warnings(sessions, server):
    ((warning,),) = await sessions.run("CALL kotoba.expiry.list() YIELD warning")
    codes = [issue.code for issue in await server.ask(KotobaCluster.issues)]
    return bool(warning), [code for code in codes if code.startswith("expiry")]


async def expiry_issues(server):
    issues = await server.ask(KotobaCluster.issues)
    return [issue.summary for issue in issues if issue.code == "expiry_behind"]


@LABELS
def test_a_sweep_with_nothing_due_reads_no_entry(monkeypatch, label):
    fetch, run, pairs, reads = SkippingScan.fetch, expiry.Sweeper._run, [], []

    def counting_fetch(scan):
        pairs.extend(fetched := fetch(scan))
        return fetched

    async def counting_run(*arguments):
        pairs.clear()
        result = await run(*arguments)
        reads.append((result.scanned, len(pairs)))
        return result

    async def scenario(sessions, server):
        await sessions.add(*range(100), age_ms=0)
        await sessions.add(*range(100, 300))
        await sessions.expire_after(HOUR_MS)
        for wait_s in (4, 14):  # before and after garbage collection
            await sessions.require(*range(100), after_s=wait_s)
            reads.clear()
            await asyncio.sleep(1)
            assert set(reads) == {(0, 0)}
        views = Views(sessions.site.world)()
        assert sum(len(list(view.table(keys.PROPERTY))) for view in views) == 100

    monkeypatch.setattr(SkippingScan, "fetch", counting_fetch)
    monkeypatch.setattr(expiry.Sweeper, "_run", counting_run)
    play_sweeps(scenario, label)


@LABELS
def test_seconds_are_spared_until_due_and_hold_up_nothing(monkeypatch, caplog, label):
    async def scenario(sessions, server):
        await sessions.expire_after(HOUR_MS)
        await sessions.run(
            f"UNWIND range(1, 300) AS i CREATE {sessions.pattern} "
            "SET e.seen = timestamp() / [1000, 1000.0][i % 2] - 3600 + 5"
        )
        await sessions.add(0, 1, 2)
        await asyncio.sleep(2)
        assert await sessions.run(STATUS) == [[3, 0, None]]
        assert await warnings(sessions, server) == (True, ["expiry_in_seconds"])
        with held(expiry.Sweeper, "_delete") as calls:
            await sessions.site.world.until(calls.__len__, 10, "the seconds are due")
            assert await sessions.run(STATUS) == [[3, 0, None]]
        await asyncio.sleep(3)
        assert await sessions.run(STATUS) == [[303, 0, None]]
        assert await warnings(sessions, server) == (False, [])

    monkeypatch.setattr(expiry, "PAGE_MAX", 50)
    play_sweeps(scenario, label, query_scanned_max=250)
    assert caplog.text.count("look like seconds") == 1


def test_other_types_and_a_namesake_relationship_never_expire():
    async def scenario(sessions, server):
        await sessions.run(
            "UNWIND ['1', localtime('01:00'), duration('P1D'), [1], true, 0.0 / 0, null] AS seen "
            "CREATE (:Session {id: 0, seen: seen})-[:Session {seen: 1}]->()"
        )
        await sessions.run("UNWIND [1.5, -1.0 / 0] AS seen CREATE (:Session {seen: seen})")
        await sessions.expire_after(0)
        await sessions.require(*[0] * 7)
        assert await sessions.run("MATCH ()-[r]->() RETURN count(r)") == [[7]]
        assert await warnings(sessions, server) == (True, ["expiry_incomplete"])

    play_sweeps(scenario)


@LABELS
def test_a_time_without_a_zone_expires_once_it_is_due_in_every_zone(label):
    async def scenario(sessions, server):
        await sessions.expire_after(HOUR_MS)
        await sessions.run(
            "WITH localdatetime() - duration('PT13H') AS cutoff "
            "WITH [cutoff - duration('PT1S'), date(cutoff) - duration('P1D'), "
            "cutoff + duration('PT1M'), date(cutoff)] AS times "
            f"UNWIND range(0, 3) AS id CREATE {sessions.pattern} SET e.id = id, e.seen = times[id]"
        )
        await sessions.require(2, 3)
        assert await warnings(sessions, server) == (False, [])

    play_sweeps(scenario, label)


def test_an_older_policy_only_reports_times_without_a_zone_until_it_is_set_again():
    async def scenario(sessions, server):
        with patch.object(expiry_policies, "V0_10_ZONELESS_EXPIRY", inf):
            await sessions.expire_after(HOUR_MS)
        await sessions.add(0, 1)
        await sessions.run(
            "UNWIND [date('2001'), localdatetime('2001')] AS seen "
            "CREATE (:Session {id: 2, seen: seen})"
        )
        await sessions.require(2, 2)
        assert await warnings(sessions, server) == (True, ["expiry_incomplete"])
        with pytest.raises(CypherError, match="already due"):
            await sessions.run("CALL kotoba.expiry.set('Session', duration('PT1H'))")
        await sessions.expire_after(HOUR_MS)
        await sessions.require()
        assert await warnings(sessions, server) == (False, [])

    play_sweeps(scenario)


@pytest.mark.full
@LABELS
def test_a_backlog_beyond_the_limits_of_a_statement_is_deleted_at_full_speed(label):
    async def scenario(sessions, server):
        for first in range(0, 8_000, 400):
            await sessions.add(*range(first, first + 400, 2))
        await sessions.expire_after(HOUR_MS)
        requests = (pacer := server.founded.host.pacer).requests
        await asyncio.sleep(5)
        assert pacer.requests == requests, "the sweeper counts as a client"
        assert await sessions.run(STATUS) == [[4_000, 0, None]]

    play_sweeps(scenario, label, query_scanned_max=3_500, expiry_interval_ms=60_000)


def test_an_element_that_cannot_be_deleted_is_skipped_and_reported():
    async def scenario(sessions, server):
        await sessions.add(*range(12))
        ((hub,),) = await sessions.run(
            "MATCH (s:Session {id: 4}) "
            "FOREACH (n IN range(1, 9) | CREATE (s)-[:VISIT {seen: 0}]->()) "
            "RETURN elementId(s)"
        )
        await sessions.expire_after(HOUR_MS)
        await sessions.require(4)
        ((deleted, hours, error),) = await sessions.run(STATUS)
        assert (deleted, hours) == (11, 1)
        assert f"{hub}: A node has more than 4 relationships" in error
        assert len(await expiry_issues(server)) == 1
        sessions.invariant.after_ms["VISIT"] = 0
        await sessions.run("MATCH ()-[r]->() WITH r LIMIT 7 DELETE r")
        await sessions.require()
        assert await sessions.run(STATUS) == [[12, 0, None]]
        assert not await expiry_issues(server)

    play_sweeps(scenario, detach_edges_max=4)


@pytest.mark.full
@LABELS
def test_locked_elements_do_not_hold_up_the_others(label):
    async def scenario(sessions, server):
        await sessions.add(*range(8))
        renewals = asyncio.gather(
            *(sessions.renew(server, id_, "read-committed", idle_s=20) for id_ in (0, 2))
        )
        await asyncio.sleep(1)
        await sessions.expire_after(HOUR_MS)
        await sessions.require(0, 2, after_s=9)
        await renewals
        await sessions.require(0, 2)
        assert await sessions.run(STATUS) == [[6, 0, None]]

    play_sweeps(scenario, label)


@pytest.mark.full
@pytest.mark.parametrize("level", LEVELS)
def test_a_hub_that_is_renewed_during_its_batch_keeps_its_relationships(level):
    async def scenario(sessions, server):
        await sessions.add(0)
        await sessions.run("MATCH (s) FOREACH (n IN range(1, 9) | CREATE (s)-[:VISIT]->())")
        with held(expiry.Sweeper, "_confirm") as calls:
            await sessions.expire_after(HOUR_MS)
            await sessions.site.world.until(calls.__len__, 10, "a batch begins")
            await sessions.renew(server, 0, level)
        await sessions.require(0)
        assert await sessions.run("MATCH ()-[r]->() RETURN count(r)") == [[9]]

    play_sweeps(scenario, transaction_detach_edges_max=4)


def test_a_long_backlog_is_an_issue_until_it_is_deleted(monkeypatch):
    async def scenario(sessions, server):
        await sessions.add(0, 2, 4)
        with held(expiry.Sweeper, "_delete") as calls:
            await sessions.expire_after(HOUR_MS)
            await asyncio.sleep(3)
            calls[0].set()
            await asyncio.sleep(1)
            (summary,) = await expiry_issues(server)
            assert summary == "the expiry policy Session of database neo4j is 60 minutes behind"
        await sessions.require()
        assert not await expiry_issues(server)

    monkeypatch.setattr(expiry, "PAGE_MAX", 1)
    monkeypatch.setattr(expiry, "BEHIND_S", 2)
    play_sweeps(scenario)
