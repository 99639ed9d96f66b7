"""A crash, an endless loop or a leak in a plugin fails one statement, and nothing else."""

import asyncio
import os
import signal
from pathlib import Path

import pytest

from cluster_core.common.resources.memory import MemoryBudget
from cluster_core.common.resources.resident import resident_bytes
from cluster_core.cypher.errors import ProcedureCallFailed
from cluster_core.errors import Overloaded
from kotoba_server.plugins import pool
from kotoba_server.plugins.protocol import Close, Load, Start
from tests.app.plugins.lab_server import column, lab_server, line_of
from tests.waiting import eventually


def until(holds):
    return asyncio.to_thread(eventually, holds, 60)


@pytest.mark.slow
async def test_a_crash_names_its_line_and_costs_one_process(caplog):
    async with lab_server() as server:
        await column(server, "UNWIND range(1, 5) AS i CREATE ({i: i})-[:R]->()")
        with pytest.raises(ProcedureCallFailed, match=f"{line_of('crashes')}: .*Segmentation"):
            await column(server, "MATCH (n)-->() WHERE lab.crash(n.i) = 1 OR n.i < 0 RETURN n")
        assert caplog.text.count("Fatal Python error") == 1
        assert await column(server, "RETURN lab.same(1)") == [1]


@pytest.mark.full
async def test_an_endless_loop_holds_up_no_other_call_and_ends_with_its_statement(caplog):
    async with lab_server() as server:
        (pid,) = await column(server, "RETURN lab.pid()")
        spinning = asyncio.create_task(column(server, "CALL lab.read('RETURN lab.spin()')"))
        await until(lambda: "spinning" in caplog.text)
        assert await column(server, "RETURN lab.pid()") != [pid]
        spinning.cancel()
        await until(lambda: not os.path.exists(f"/proc/{pid}"))
        assert line_of("spins") in caplog.text.replace('"', "")


@pytest.mark.full
@pytest.mark.parametrize(
    ("options", "setting"),
    [({"worker_mib": 96}, "--plugin-memory"), ({"memory_bytes_max": 256 << 20}, "--memory")],
)
async def test_a_leak_ends_at_the_limit_and_returns_its_memory(options, setting):
    async with lab_server(**options) as server:
        assert server.memory.used_bytes["plugins"] > 4 << 20
        with pytest.raises(ProcedureCallFailed, match=f"{line_of('leaks')}: .*{setting}-bytes-max"):
            await column(server, "RETURN lab.leak()")
        await until(lambda: server.memory.used_bytes["plugins"] == 0)
        assert await column(server, "RETURN lab.same(1)") == [1]


@pytest.mark.slow
async def test_memory_that_is_only_reserved_does_not_count():
    async with lab_server(worker_mib=128) as server:
        assert await column(server, "RETURN lab.reserve(512)") == [0]


@pytest.mark.full
@pytest.mark.parametrize(
    ("call", "message"),
    [
        ("hoard(512)", "it needs more than 96 MiB"),
        ("hoard(512, true)", "it needs more than 96 MiB"),
        ("hoard_in_child(512)", "a process that it has started needs more than 192 MiB"),
    ],
)
async def test_a_single_allocation_is_stopped_wherever_it_happens(call, message):
    async with lab_server(worker_mib=96) as server:
        with pytest.raises(ProcedureCallFailed, match=f"{message} .*--plugin-memory-bytes-max"):
            await column(server, f"RETURN lab.{call}")
        assert await column(server, "RETURN lab.same(1)") == [1]


@pytest.mark.full
async def test_an_exit_a_huge_allocation_and_a_huge_result_are_errors():
    async with lab_server() as server:
        for expression, message in (
            ("os._exit(7)", "exit code 7"),
            ("bytes(1 << 35)", "more than 512 MiB"),
            ("mmap.mmap(-1, 1 << 35, mmap.MAP_PRIVATE)", "OSError.*--plugin-memory-bytes-max"),
            ("[bytes(40 << 20)]", "a value may have at most"),
            ("[None] * 1_100_000", f"{line_of('wrong')}: .*1048576 items"),
        ):
            with pytest.raises(ProcedureCallFailed, match=message):
                await column(server, f"RETURN lab.evaluate('{expression}')")
        assert await column(server, "RETURN size(lab.same(range(1, 100000)))") == [100_000]


@pytest.mark.full
async def test_the_processes_of_a_plugin_answer_no_call_and_end_with_their_worker():
    async with lab_server() as server:
        assert await column(server, "RETURN lab.fork()") == ["parent"]
        statuses = await column(server, "RETURN lab.terminate_children()")
        assert statuses == [[-signal.SIGTERM, -signal.SIGTERM, 0]]
        (pid,) = await column(server, "RETURN lab.evaluate('os.fork() or time.sleep(90)')")
        statm = Path(f"/proc/{pid}/statm")
        assert resident_bytes(statm)
        with pytest.raises(ProcedureCallFailed, match="Segmentation"):
            await column(server, "RETURN lab.crash()")
        await until(lambda: not resident_bytes(statm))


@pytest.mark.full
async def test_more_nested_calls_than_workers_all_finish_and_the_pool_shrinks(monkeypatch):
    monkeypatch.setattr(pool, "_IDLE_S", 0.5)
    text = """CALL lab.naturals() YIELD value AS i WITH i LIMIT 2
    CALL lab.read('RETURN lab.evaluate("time.sleep(0.1) or pid()")') YIELD value RETURN value"""
    async with lab_server() as server:
        answers = await asyncio.gather(*(column(server, text) for _ in range(20)))
        pids = {pid for answer in answers for pid in answer}
        assert list(map(len, answers)) == [2] * 20
        assert len(pids) <= pool.WORKERS_MAX
        await until(lambda: sum(os.path.exists(f"/proc/{pid}") for pid in pids) <= 1)


@pytest.mark.full
async def test_a_call_is_refused_while_all_workers_wait(monkeypatch):
    monkeypatch.setattr(pool, "WORKERS_MAX", 1)
    monkeypatch.setattr(pool, "_STALL_S", 0.01)
    workers = pool.Pool(Load("", {}, 1 << 29), MemoryBudget())
    async with workers.lease("first") as held:
        with pytest.raises(Overloaded):
            await workers.lease("second").__aenter__()
    async with workers.lease("second") as worker:
        assert worker is held


@pytest.mark.full
async def test_a_stopped_worker_leaves_its_unread_reply_to_no_outer_call():
    source = b"import kotoba_plugin\n@kotoba_plugin.function\ndef one() -> int: return 1"
    workers, decoded = pool.Pool(Load("", {"acme.py": source}, 1 << 29), MemoryBudget()), []
    async with workers.lease("transaction") as worker:
        await worker.send(Start(1, "acme.one", [[]], 1 << 20))
        await until(lambda: worker._reader._buffer)
        worker.stop("its statement has ended")
        assert (await worker.exchange(Close(0), decoded.append)).reason == "its statement has ended"
    assert not decoded


@pytest.mark.full
async def test_a_new_worker_runs_the_code_of_the_startup_or_says_why_not(tmp_path):
    (model := tmp_path / "model").touch()
    (tmp_path / "acme.py").write_text(
        f"import os, kotoba_plugin\nos.stat({str(model)!r})\n@kotoba_plugin.function\n"
        "def run(code: int) -> int: return code and os._exit(code)"
    )
    async with lab_server(tmp_path) as server:
        (tmp_path / "acme.py").write_text("half of an edit")
        model.unlink()
        for message in ("exit code 1", "no longer load: acme.py, line 2: FileNotFoundError"):
            with pytest.raises(ProcedureCallFailed, match=message):
                await column(server, "RETURN acme.run(1)")
        model.touch()
        assert await column(server, "RETURN acme.run(0)") == [0]


INHERITS = """
import multiprocessing
from kotoba_plugin import function

TABLE = {}

def look_up(key):
    return TABLE.get(key)

@function
def square(number: int) -> int:
    TABLE[number] = number * number
    with multiprocessing.Pool(1) as pool:
        return pool.apply(look_up, [number])
"""
CHOOSES = """
import multiprocessing
from kotoba_plugin import function

multiprocessing.set_start_method("spawn")

@function
def method() -> str:
    return multiprocessing.get_start_method()
"""


@pytest.mark.slow
@pytest.mark.parametrize(
    ("plugin", "call", "expected"),
    [(INHERITS, "square(3)", 9), (CHOOSES, "method()", "spawn")],
    ids=["by default", "by choice"],
)
async def test_processes_are_forked_unless_the_plugin_chooses(tmp_path, plugin, call, expected):
    (tmp_path / "acme.py").write_text(plugin)
    async with lab_server(tmp_path) as server:
        assert await column(server, f"RETURN acme.{call}") == [expected]


POOLS = """
from concurrent.futures import ProcessPoolExecutor
from multiprocessing import get_context
from _shared import FACTOR
from kotoba_plugin import Node, function

@function
def scale(item: Node, methods: list[str]) -> int:
    if not methods:
        return FACTOR * item["x"]
    with ProcessPoolExecutor(1, get_context(methods[0])) as pool:
        return pool.submit(scale, item, methods[1:]).result()
"""


@pytest.mark.full
async def test_process_pools_run_the_code_of_the_startup(tmp_path):
    (tmp_path / "acme.py").write_text(POOLS)
    (tmp_path / "_shared.py").write_text("FACTOR = 3")
    async with lab_server(tmp_path) as server:
        (tmp_path / "_shared.py").write_text("FACTOR = 4")
        for methods in ["fork"], ["forkserver"], ["spawn", "spawn"]:
            assert await column(server, f"CREATE (n {{x: 2}}) RETURN acme.scale(n, {methods})") == [
                6
            ]
