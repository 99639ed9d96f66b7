"""Tests of the matches that leave the event loop for the worker process."""

import asyncio
import subprocess
import sys
import threading
import venv
from contextlib import asynccontextmanager
from random import Random

import pytest

from cluster_core.common.config import ClusterConfig
from cluster_core.coordinator.statements.execution import retry
from cluster_core.cypher.functions import FunctionContext
from cluster_core.cypher.regex import matcher, matching, worker
from cluster_core.cypher.regex.matcher import Matcher, SlowMatch
from cluster_core.cypher.regex.search import searcher_of
from cluster_core.errors import Overloaded, TooLarge
from tests.cluster_core.cypher.regex.inline import INLINE
from tests.cluster_core.cypher.regex.test_backtracking import CASES, EXPLOSIVE, SEARCHES, free
from tests.cluster_core.cypher.town import value_of
from tests.cluster_core.single_node import single_node

CONFIG = ClusterConfig(partition_count=1)
EXPLODING = {"s": "a" * 100, "p": EXPLOSIVE}


@pytest.fixture
def no_slice(monkeypatch):
    """Every backtracking match is slow."""
    monkeypatch.setattr(matcher, "_SLICE_S", 0)


@asynccontextmanager
async def held_worker(monkeypatch):
    """Yield an event that is set when the worker has a job, which then waits for the block."""
    loop, entered, released = asyncio.get_running_loop(), asyncio.Event(), threading.Event()
    exchange = worker.Worker._exchange

    def held(self, arguments):
        loop.call_soon_threadsafe(entered.set)
        released.wait()
        return exchange(self, arguments)

    monkeypatch.setattr(worker.Worker, "_exchange", held)
    try:
        yield entered
    finally:
        released.set()


@pytest.mark.parametrize(
    "statement",
    [
        "RETURN $s =~ $p",
        "RETURN [i IN range(1, 300) WHERE $s + i =~ $p]",
        "RETURN apoc.text.replace($s, $p, '')",
        "RETURN apoc.text.split($s, $p)",
        "RETURN apoc.text.regexGroups($s, $p)",
    ],
)
async def test_other_statements_run_while_a_match_explodes(statement, monkeypatch):
    async with single_node(CONFIG) as node:
        async with held_worker(monkeypatch) as entered:
            exploding = asyncio.create_task(node.execute_cypher(statement, EXPLODING))
            await entered.wait()
            assert await value_of(node, "RETURN 'ab' =~ 'a.'") is True
            assert not exploding.done()
        with pytest.raises(TooLarge, match="backtracks for more than 25 ms"):
            await exploding


async def test_a_statement_that_waits_for_the_worker_can_be_cancelled(no_slice, monkeypatch):
    async with single_node(CONFIG) as node:
        async with held_worker(monkeypatch) as entered:
            exploding = asyncio.create_task(node.execute_cypher("RETURN $s =~ $p", EXPLODING))
            await entered.wait()
            exploding.cancel()
            with pytest.raises(asyncio.CancelledError):
                await exploding
        assert await value_of(node, "RETURN 'a' =~ '(?=a).'") is True


async def test_the_worker_finds_what_the_event_loop_finds(no_slice):
    async def resumed(compute):
        own = Matcher(1_000, has_threads=True)
        with pytest.raises(SlowMatch) as slow:
            compute(own)
        own.memo = {slow.value.job.key: await own.finish(slow.value.job)}
        return compute(own)

    for pattern, accepted, others in CASES:
        for text in accepted + others:
            compiled = matching.Backtracker(pattern)
            found = await resumed(lambda own, t=text, c=compiled: c.matches(t, free, own))
            assert found == (text in accepted)
    for pattern, text, expected in SEARCHES:
        search = searcher_of(pattern).find_all
        assert await resumed(lambda own, t=text, s=search: list(s(t, free, own))) == expected


@pytest.mark.parametrize(
    ("statement", "expected"),
    [
        ("RETURN ['a' =~ '(?=a).', 'b' =~ '(?=a).', 'b' =~ '(?=b).']", [True, False, True]),
        ("RETURN randomUUID() =~ '(?!x).+'", True),
        ("RETURN apoc.text.split('aBcD', '(?=[A-Z])', 2)", ["a", "BcD"]),
        ("UNWIND range(1, 300) AS i WITH i WHERE 'n' + i =~ 'n(?!1).+' RETURN count(*)", 189),
        ("MATCH ()-[r]->() RETURN 'a' =~ '(?=a).' AND endNode(r).name =~ '(?=b).'", True),
        ("MATCH ()-[r]->() RETURN endNode(r).name =~ '(?=b).'", True),
        (
            "MATCH (a)-->(b) CALL apoc.refactor.mergeNodes([a, b],"
            " {properties: {`(?=n).*`: 'combine'}}) YIELD node RETURN node.name",
            ["a", "b"],
        ),
    ],
)
async def test_a_statement_resumes_after_each_slow_match(statement, expected, no_slice):
    async with single_node(CONFIG) as node:
        await node.execute_cypher("CREATE ({name: 'a'})-[:R]->({name: 'b'})")
        assert await value_of(node, statement) == expected


@pytest.mark.parametrize(
    "source", ["UNWIND range(1, 40) AS i RETURN {}", "RETURN [i IN range(1, 40) | {}]"]
)
@pytest.mark.parametrize(
    "expression",
    [
        "CASE WHEN rand() < 0.5 THEN $s =~ '(?=a).*' END",
        "[rand(), left($s, 1 + i % 2 * 9000) =~ '(?=a).*', rand()]",
    ],
)
async def test_a_slow_match_does_not_change_the_random_values(source, expression, monkeypatch):
    async def rows_for(text):
        generator.seed(0)
        return (await node.execute_cypher(source.format(expression), {"s": text})).rows

    generator = Random()
    monkeypatch.setattr(
        retry, "FunctionContext", lambda now_ms, _, *rest: FunctionContext(now_ms, generator, *rest)
    )
    async with single_node(CONFIG) as node:
        assert await rows_for("a" * 5_000) == await rows_for("a")


def test_the_matches_of_one_expression_share_their_time_on_the_loop():
    own = Matcher(1_000, has_threads=True)
    own.unpaused_s = 1.0
    with pytest.raises(SlowMatch):
        matching.matches("a", "(?=a).", free, own)


def test_without_threads_the_charge_of_a_match_depends_on_no_clock():
    work = []
    with pytest.raises(TooLarge, match="backtracks for more than"):
        matching.matches("a" * 100, EXPLOSIVE, work.append, INLINE)
    assert work == [worker.MATCH_WORK]


async def test_a_worker_that_dies_is_replaced(no_slice, monkeypatch, caplog):
    statement = "RETURN 'a' =~ '(?=a).'"
    async with single_node(CONFIG) as node:
        assert await value_of(node, statement) is True
        matcher._WORKER._process.kill()
        assert await value_of(node, statement) is True

        matcher._WORKER.stop()
        monkeypatch.setattr(worker.sys, "executable", "/nonexistent")
        with pytest.raises(Overloaded, match="has failed"):
            await node.execute_cypher(statement)
        assert "/nonexistent" in caplog.text


async def test_the_worker_ends_when_its_input_closes(no_slice):
    async with single_node(CONFIG) as node:
        await value_of(node, "RETURN 'a' =~ '(?=a).'")
    process = matcher._WORKER._process
    process.stdin.close()
    assert process.wait() == 0
    matcher._WORKER.stop()


async def test_a_response_that_was_not_read_answers_no_later_match(no_slice, monkeypatch):
    def fail_once(responses):
        monkeypatch.setattr(worker.pickle, "load", load)
        raise MemoryError

    load = worker.pickle.load
    async with single_node(CONFIG) as node:
        monkeypatch.setattr(worker.pickle, "load", fail_once)
        assert await value_of(node, "RETURN 'a' =~ '(?=a).'") is True
        assert await value_of(node, "RETURN 'b' =~ '(?=a).'") is False


async def test_the_worker_runs_no_startup_hook_that_could_print(no_slice, monkeypatch, tmp_path):
    (tmp_path / "sitecustomize.py").write_text("print('Instrumentation is on')")
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    matcher._WORKER.stop()
    async with single_node(CONFIG) as node:
        assert await value_of(node, "RETURN 'a' =~ '(?=a).'") is True
        assert await value_of(node, "RETURN 'b' =~ '(?=a).'") is False


async def test_the_worker_finds_the_library_that_the_server_uses(no_slice, monkeypatch, tmp_path):
    """A program that embeds the server may have added the library's folder to ``sys.path``."""
    venv.create(tmp_path, symlinks=True)
    monkeypatch.setattr(worker.sys, "executable", str(tmp_path / "bin/python"))
    matcher._WORKER.stop()
    async with single_node(CONFIG) as node:
        assert await value_of(node, "RETURN 'a' =~ '(?=a).'") is True
    matcher._WORKER.stop()


FORKING = """
import asyncio, multiprocessing
from cluster_core import KotobaCluster

async def match():
    cluster = KotobaCluster("node1")
    await cluster.start("node1:1")
    await cluster.ready()
    result = await cluster.execute_cypher("RETURN $s =~ '(?=a).*'", {"s": "a" * 5_000})
    print(result.rows[0][0], flush=True)
    await cluster.stop()

asyncio.run(match())
forked = multiprocessing.get_context("fork").Process(target=lambda: asyncio.run(match()))
forked.start()
forked.join()
asyncio.run(match())
"""


@pytest.mark.slow
def test_a_forked_program_starts_its_own_worker():
    assert subprocess.check_output([sys.executable, "-c", FORKING]).split() == [b"True"] * 3
