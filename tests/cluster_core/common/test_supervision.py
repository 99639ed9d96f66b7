"""Tests that the supervisor restarts and records crashed tasks, and that no code bypasses it."""

import ast
import asyncio
import logging
from itertools import pairwise

import pytest

from cluster_core.common.reports.status import TaskStatus
from cluster_core.common.scheduling.supervision import (
    BACKOFF_S_MAX,
    STABLE_S,
    Supervisor,
    report_failure,
    spawn,
)
from cluster_core.errors import StorageDamaged
from tests.documents import ROOT
from tests.simulation.harness.loop import SimLoop


class Panic(BaseException):
    """Like PyO3's PanicException, not an Exception."""


def run(scenario):
    """Run it under virtual time; return what reached the loop's exception handler."""
    loop = SimLoop()
    with asyncio.Runner(loop_factory=lambda: loop) as runner:
        runner.run(scenario(Supervisor()))
    return loop.failures


async def stop(task):
    task.cancel()
    await asyncio.gather(task, return_exceptions=True)


def test_a_task_that_reads_a_damaged_block_has_not_crashed():
    starts = []

    async def work():
        starts.append(True)
        raise StorageDamaged("a bad block")

    async def scenario(supervisor):
        task = supervisor.start("work", work)
        await asyncio.sleep(0.25)
        assert (len(starts), supervisor.failing()) == (3, [])
        await stop(task)

    assert run(scenario) == []


@pytest.mark.parametrize("error", [KeyError(), Panic(), asyncio.CancelledError(), None])
def test_a_task_that_ends_is_logged_restarted_and_reported_until_it_is_stable(error):
    starts = []
    kind = "unexpected return" if error is None else type(error).__name__

    async def work():
        starts.append(True)
        if len(starts) > 1:
            await asyncio.Event().wait()
        if error is not None:
            raise error

    async def scenario(supervisor):
        task = supervisor.start("work", work)
        await asyncio.sleep(1)
        assert len(starts) == 2
        assert supervisor.failing() == [TaskStatus("work", 1, kind, True, False)]
        await asyncio.sleep(STABLE_S)
        assert supervisor.statuses() == [TaskStatus("work", 1, kind, False, False)]
        await stop(task)

    (logged,) = run(scenario)
    assert "background task 'work'" in logged


def test_the_backoff_doubles_up_to_its_bound():
    starts = []

    async def work():
        starts.append(asyncio.get_running_loop().time())
        raise Panic

    async def scenario(supervisor):
        task = supervisor.start("work", work)
        await asyncio.sleep(200)
        await stop(task)

    run(scenario)
    pauses = [round(later - earlier, 3) for earlier, later in pairwise(starts)]
    assert pauses[:4] == [0.1, 0.2, 0.4, 0.8]
    assert pauses[-1] == max(pauses) == BACKOFF_S_MAX


def test_cancellation_and_a_permitted_return_are_no_failures():
    async def scenario(supervisor):
        endless = supervisor.start("endless", asyncio.Event().wait)
        await supervisor.start("finite", lambda: asyncio.sleep(1), may_return=True)
        await supervisor.start_once("once", asyncio.sleep(1))
        await stop(endless)
        assert not any(task.failures for task in supervisor.statuses())

    assert run(scenario) == []


def test_a_task_that_crashes_while_it_is_cancelled_is_logged_and_not_restarted():
    async def work():
        try:
            await asyncio.Event().wait()
        finally:
            raise KeyError

    async def scenario(supervisor):
        task = supervisor.start("work", work)
        await asyncio.sleep(1)
        await stop(task)

    (logged,) = run(scenario)
    assert "KeyError" in logged


def test_a_fatal_crash_is_reported_permanently():
    async def work():
        raise Panic

    async def scenario(supervisor):
        supervisor.start_once("work", work())
        await asyncio.sleep(10 * STABLE_S)
        assert supervisor.failing() == [TaskStatus("work", 1, "Panic", True, True)]

    assert len(run(scenario)) == 1


def test_a_failure_that_a_task_survives_is_counted(caplog):
    async def work():
        try:
            raise KeyError
        except KeyError:
            report_failure(logging.getLogger("kotoba"), "partition %d failed", 7)

    async def scenario(supervisor):
        await supervisor.start("work", work, may_return=True)
        assert supervisor.failing() == [TaskStatus("work", 1, "KeyError", True, False)]

    run(scenario)
    assert "partition 7 failed" in caplog.text
    assert "KeyError" in caplog.text


def test_a_spawned_task_is_logged_even_if_its_owner_discards_the_exception():
    async def work():
        raise Panic

    async def scenario(_):
        tasks = set()
        spawn(work(), tasks)
        assert len(tasks) == 1
        await asyncio.gather(*tasks, return_exceptions=True)
        assert not tasks

    (logged,) = run(scenario)
    assert "Panic" in logged


SERVER_CODE = (
    "cluster_core",
    "app/kotoba_server/bolt",
    "app/kotoba_server/gateway",
    "app/kotoba_server/peers",
    "app/kotoba_server/daemon/composition.py",
    "app/kotoba_server/daemon/opened_server.py",
    "app/kotoba_server/daemon/process.py",
    "app/kotoba_server/daemon/serve.py",
)

AWAITED_BY_THEIR_CREATOR = {
    "app/kotoba_server/gateway/routes/events.py": 1,
    "app/kotoba_server/gateway/access/websockets.py": 1,
    "cluster_core/jobs/archive/verify.py": 1,
    "cluster_core/jobs/backup/runner.py": 1,
    "cluster_core/jobs/ingest/driver.py": 1,
    "cluster_core/coordinator/derived/sharding.py": 2,
    "cluster_core/jobs/ingest/key_buffer.py": 1,
    "cluster_core/jobs/standby/snapshot_copy.py": 1,
    "cluster_core/scan/scatter_gather.py": 1,
    "cluster_core/common/scheduling/supervision.py": 2,
    "cluster_core/topology/membership/bootstrap.py": 1,
    "cluster_core/txn/executor.py": 3,
}


def bare_tasks(path):
    """Count the tasks that a module creates outside a TaskGroup."""
    source, creators = path.read_text(), ("create_task", "ensure_future")
    if not any(name in source for name in creators):
        return 0
    nodes = list(ast.walk(ast.parse(source)))
    groups = {
        ast.unparse(node.optional_vars)
        for node in nodes
        if isinstance(node, ast.withitem) and "TaskGroup" in ast.unparse(node.context_expr)
    }
    return sum(
        isinstance(node, ast.Attribute)
        and node.attr in creators
        and ast.unparse(node.value) not in groups
        for node in nodes
    )


@pytest.mark.slow
def test_server_code_creates_no_unsupervised_task():
    roots = [ROOT / name for name in SERVER_CODE]
    paths = [path for root in roots for path in ([root] if root.is_file() else root.rglob("*.py"))]
    found = {str(path.relative_to(ROOT)): count for path in paths if (count := bare_tasks(path))}
    assert found == AWAITED_BY_THEIR_CREATOR, (
        "use common.supervision or a TaskGroup; list only tasks whose result is awaited"
    )
