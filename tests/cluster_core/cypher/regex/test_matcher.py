"""Tests of the matches that leave the event loop for the worker process."""

import asyncio
import select
import signal
import subprocess
import sys
import threading
import venv
from contextlib import asynccontextmanager
from dataclasses import replace
from functools import partial
from random import Random

import pytest

from cluster_core.common.config import ClusterConfig, LimitConfig
from cluster_core.common.resources.memory import MemoryBudget
from cluster_core.common.workers import worker
from cluster_core.coordinator.statements.execution import retry
from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.functions import FunctionContext
from cluster_core.cypher.regex import jobs, matcher, matching
from cluster_core.cypher.regex.backtracking import Backtracker
from cluster_core.cypher.regex.jobs import Job, JobTask
from cluster_core.cypher.regex.linear import Linear
from cluster_core.cypher.regex.matcher import Matcher, SlowMatch
from cluster_core.errors import OutcomeUnknown, Overloaded, TooLarge
from tests.cluster_core.cypher.regex.inline import INLINE
from tests.cluster_core.cypher.regex.test_backtracking import CASES, EXPLOSIVE, SEARCHES, free
from tests.cluster_core.cypher.regex.test_regex import CASES as LINEAR_CASES
from tests.cluster_core.cypher.town import value_of
from tests.cluster_core.single_node import single_node

CONFIG = ClusterConfig(partition_count=1)
EXPLODING = {"s": "a" * 100, "p": EXPLOSIVE}


def task_of(pattern, text):
    return JobTask(Job(jobs.match, pattern, text), LimitConfig())


@pytest.fixture
def no_slice(monkeypatch):
    """Every job is slow."""
    monkeypatch.setattr(Backtracker, "slice_s", 0)
    monkeypatch.setattr(Linear, "slice_s", 0)


@asynccontextmanager
async def held_worker(monkeypatch):
    """Yield an event that is set when the worker has a job, which then waits for the block."""
    loop, entered, released = asyncio.get_running_loop(), asyncio.Event(), threading.Event()
    exchange = worker._Process.exchange

    def held(self, arguments):
        loop.call_soon_threadsafe(entered.set)
        released.wait()
        return exchange(self, arguments)

    monkeypatch.setattr(worker._Process, "exchange", held)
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
async def test_other_statements_run_while_a_match_explodes(
    statement, monkeypatch, short_regex_limits
):
    async with single_node(CONFIG) as node:
        async with held_worker(monkeypatch) as entered:
            exploding = asyncio.create_task(node.execute_cypher(statement, EXPLODING))
            await entered.wait()
            assert await value_of(node, "RETURN 'ab' =~ 'a.'") is True
            assert not exploding.done()
        with pytest.raises(TooLarge, match="takes more than 25 ms"):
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


async def test_the_worker_finds_what_the_event_loop_finds():
    finish = partial(Matcher(LimitConfig(), has_threads=True).finish, memory=MemoryBudget())
    for pattern, accepted, others in CASES + LINEAR_CASES:
        for text in accepted + others:
            assert await finish(Job(jobs.match, pattern, text)) == (text in accepted)
    for pattern, text, expected in SEARCHES:
        assert await finish(Job(jobs.groups, pattern, text)) == [groups for *_, groups in expected]


async def test_the_worker_reports_the_errors_of_a_job(no_slice):
    limits = LimitConfig(cypher_value_bytes_max=1 << 20)
    async with single_node(replace(CONFIG, limits=limits)) as node:
        for call in "replace($s, 'a', $s)", "split($s, '')", "regexGroups($s, 'a')":
            with pytest.raises(TooLarge, match="cypher_value_bytes_max"):
                await value_of(node, f"RETURN size(apoc.text.{call})", s="a" * 33_000)
        assert await value_of(node, "RETURN apoc.text.replace('a', 'b', '$1')") == "a"
        with pytest.raises(CypherError, match="names no group"):
            await value_of(node, "RETURN apoc.text.replace('a', 'a', '$1')")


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

    def seeded(now_ms, _, *rest, **named):
        return FunctionContext(now_ms, generator, *rest, **named)

    monkeypatch.setattr(retry, "FunctionContext", seeded)
    async with single_node(CONFIG) as node:
        assert await rows_for("a" * 5_000) == await rows_for("a")


def test_the_matches_of_one_expression_share_their_time_on_the_loop():
    own = Matcher(LimitConfig(), has_threads=True)
    own.unpaused_s = 1.0
    with pytest.raises(SlowMatch):
        matching.matches("a", "(?=a).", free, own)


def test_without_threads_the_charge_of_a_match_depends_on_no_clock(short_regex_limits):
    work = []
    with pytest.raises(TooLarge, match="takes more than"):
        matching.matches("a" * 100, EXPLOSIVE, work.append, INLINE)
    assert work == [matcher._JOB_WORK]


async def test_a_worker_that_dies_is_replaced(no_slice, monkeypatch, caplog):
    statement = "RETURN 'a' =~ '(?=a).'"
    async with single_node(CONFIG) as node:
        assert await value_of(node, statement) is True
        matcher._QUICK_WORKER._process.child.kill()
        assert await value_of(node, statement) is True

        matcher._QUICK_WORKER.stop()
        monkeypatch.setattr(sys, "executable", "/nonexistent")
        with pytest.raises(Overloaded, match="has failed"):
            await node.execute_cypher(statement)
        assert "/nonexistent" in caplog.text
        assert await value_of(node, "RETURN apoc.text.split('a b', ' ')") == ["a", "b"]


async def test_a_worker_that_is_stopped_is_replaced(no_slice, monkeypatch):
    def impatient(process, request):
        monkeypatch.setattr(worker, "_SILENCE_S", 0 if process.child is stopped else silence_s)
        return exchange(process, request)

    exchange, silence_s = worker._Process.exchange, worker._SILENCE_S
    monkeypatch.setattr(matcher, "_QUICK_LIMIT_S", 0.02)
    async with single_node(CONFIG) as node:
        assert await value_of(node, "RETURN 'a' =~ '(?=a).'") is True
        monkeypatch.setattr(worker._Process, "exchange", impatient)
        for text in "a", "😀" * matcher._QUICK_LENGTH_MAX:  # the second fills the socket's buffer
            (stopped := matcher._QUICK_WORKER._process.child).send_signal(signal.SIGSTOP)
            assert await value_of(node, "RETURN $s =~ '(?!b).+'", s=text) is True
            assert stopped.returncode == -signal.SIGKILL


async def test_a_busy_worker_is_not_taken_for_a_hung_one(monkeypatch, caplog):
    await matcher._SLOW_WORKER.run(task_of("(?=a)a", "a"), 1.0)
    monkeypatch.setattr(worker, "_SILENCE_S", 0.02)
    monkeypatch.setattr(worker, "_SLOWDOWN_MAX", 0)
    with pytest.raises(TimeoutError):
        await matcher._SLOW_WORKER.run(task_of(EXPLODING["p"], EXPLODING["s"]), 0.1)
    assert "has failed" not in caplog.text


@pytest.fixture
async def endless(monkeypatch):
    """No job reaches its time limit. The event is set once the slow worker has been sent one."""
    loop, started = asyncio.get_running_loop(), asyncio.Event()
    has_answered = worker._Process._has_answered

    def signalling(process):
        if matcher._SLOW_WORKER._running is not None:
            loop.call_soon_threadsafe(started.set)
        return has_answered(process)

    await matcher._SLOW_WORKER.run(task_of("a", "a"), 1.0)
    monkeypatch.setattr(matcher, "_BASE_LIMIT_S", 600)
    monkeypatch.setattr(matcher, "_QUICK_LIMIT_S", 0.02)
    monkeypatch.setattr(worker._Process, "_has_answered", signalling)
    return started


async def test_a_long_job_delays_no_short_one_and_ends_with_its_statement(no_slice, endless):
    child = matcher._SLOW_WORKER._process.child
    async with single_node(CONFIG) as node:
        exploding = asyncio.create_task(node.execute_cypher("RETURN $s =~ $p", EXPLODING))
        await endless.wait()
        assert await value_of(node, "RETURN 'a' =~ '(?=a).'") is True
        assert await value_of(node, "RETURN $s =~ '.*b.*'", s="a" * 200_000) is False
        exploding.cancel()
        assert await value_of(node, "RETURN $s =~ '(?=a).*'", s="a" * 200_000) is True
        assert (exploding.cancelled(), child.returncode) == (True, -signal.SIGKILL)


async def test_a_job_ends_at_the_timeout_of_its_statement(endless):
    async with single_node(CONFIG) as node:
        with pytest.raises(OutcomeUnknown, match="timeout_ms"):
            await node.execute_cypher("RETURN $s =~ $p", EXPLODING, timeout_ms=100)
        assert await value_of(node, "RETURN $s =~ '(?=a).*'", s="a" * 200_000) is True


async def test_a_search_that_never_reads_the_clock_is_killed(short_regex_limits):
    text = "".join(Random(0).choices("ab", k=1_000)) * 4_000
    await matcher._SLOW_WORKER.run(task_of("a", "a"), 1.0)
    child = matcher._SLOW_WORKER._process.child
    async with single_node(CONFIG) as node:
        with pytest.raises(TooLarge, match="takes more than 25 ms"):
            await value_of(node, "RETURN $s =~ '[ab]*a[ab]{999}'", s=text)
    assert child.returncode == -signal.SIGPROF


@pytest.mark.slow
@pytest.mark.full
async def test_a_match_that_needs_too_much_memory_is_stopped():
    async with single_node(CONFIG) as node:
        with pytest.raises(TooLarge, match="needs more than 1024 MiB"):
            await value_of(node, "RETURN $s =~ '(?:(?=.)((a))|b)*'", s="a" * 30_000_000)


KILLED_SERVER = f"""
import os, pickle, signal
from cluster_core.common.config import LimitConfig
from cluster_core.common.workers import worker
from cluster_core.cypher.regex import jobs

def request(pattern, text):
    task = jobs.JobTask(jobs.Job(jobs.match, pattern, text), LimitConfig())
    return worker.Request(task, 60, 1 << 30)

process = worker._Process()
process.exchange(request("a", "a"))
process._socket.sendall(pickle.dumps(request({EXPLOSIVE!r}, "a" * 100)))
os.kill(os.getpid(), signal.SIGKILL)
"""


@pytest.mark.slow
def test_a_busy_worker_ends_with_its_killed_server():
    with subprocess.Popen([sys.executable, "-c", KILLED_SERVER], stdout=subprocess.PIPE) as server:
        assert server.wait() == -signal.SIGKILL
        assert select.select([server.stdout], [], [], 30)[0]  # the worker holds the pipe as well
        assert server.stdout.read() == b""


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
    matcher._QUICK_WORKER.stop()
    async with single_node(CONFIG) as node:
        assert await value_of(node, "RETURN 'a' =~ '(?=a).'") is True
        assert await value_of(node, "RETURN 'b' =~ '(?=a).'") is False


async def test_the_worker_finds_the_library_that_the_server_uses(no_slice, monkeypatch, tmp_path):
    """A program that embeds the server may have added the library's folder to ``sys.path``."""
    venv.create(tmp_path, symlinks=True)
    monkeypatch.setattr(sys, "executable", str(tmp_path / "bin/python"))
    matcher._QUICK_WORKER.stop()
    async with single_node(CONFIG) as node:
        assert await value_of(node, "RETURN 'a' =~ '(?=a).'") is True
    matcher._QUICK_WORKER.stop()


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
