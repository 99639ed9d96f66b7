"""Tests of the usable memory, and of the budget that is derived from it."""

import os
import platform
import subprocess
import sys
from contextlib import closing

import pytest

from cluster_core.cypher.governor import ResourceGovernor
from kotoba_server.daemon.dev_cluster import LocalCluster
from kotoba_server.daemon.multi_process import nodes_of
from kotoba_server.daemon.process_memory import ProcessMemory
from kotoba_server.settings import NodeSettings, SettingError, load_settings, memory
from kotoba_server.settings.listing import listed_settings
from tests.prerequisites import missing

PHYSICAL = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
GIB = 1 << 30
V1, V2 = "memory.limit_in_bytes", "memory.max"


@pytest.mark.parametrize(
    ("groups", "kind", "root", "limits", "expected"),
    [
        ("0::/a/b", "cgroup2", "/", {f"a/b/{V2}": 500, f"a/{V2}": 900, f"a/c/{V2}": 1}, 500),
        ("0::/a/b", "cgroup2", "/", {f"a/b/{V2}": "max", f"a/{V2}": 900}, 900),
        ("0::/a/b", "cgroup2", "/", {f"a/b/{V2}": 500, "a/memory.high": 400}, 400),
        ("0::/a", "cgroup2", "/", {f"a/{V2}": 500, "a/memory.high": "max"}, 500),
        ("0::/", "cgroup2", "/", {V2: 700}, 700),
        ("0::/a", "cgroup2", "/", {f"a/{V2}": "max"}, PHYSICAL),
        ("0::/a", "cgroup2", "/other", {V2: 1}, PHYSICAL),
        ("4:memory:/a\n3:cpu:/b\n0::/", "cgroup", "/", {f"a/{V1}": 600, f"b/{V1}": 1}, 600),
        ("4:cpu,memory:/docker/a", "cgroup", "/docker/a", {V1: 800}, 800),
        ("4:memory:/", "cgroup", "/", {V1: 2**63 - 4096}, PHYSICAL),
    ],
)
def test_the_lowest_limit_applies(tmp_path, groups, kind, root, limits, expected) -> None:
    mount = tmp_path / "mount"
    (tmp_path / "cgroup").write_text(f"{groups}\n")
    (tmp_path / "mountinfo").write_text(
        "20 1 8:1 / / rw - ext4 /dev/sda1 rw\n"
        f"30 20 0:26 {root} {mount} rw shared:4 - {kind} cgroup rw\n"
    )
    for name, limit in limits.items():
        (mount / name).parent.mkdir(parents=True, exist_ok=True)
        (mount / name).write_text(f"{limit}\n")
    assert memory.usable_memory_bytes(tmp_path) == expected


def test_without_cgroups_all_physical_memory_is_usable(tmp_path) -> None:
    assert memory.usable_memory_bytes(tmp_path) == PHYSICAL


def test_resident_memory_leaves_out_mapped_files(tmp_path) -> None:
    process = ProcessMemory(tmp_path / "statm")
    process.trim()
    assert process.resident_bytes() == 0
    (tmp_path / "statm").write_text("9000 700 200 1 0 800 0\n")
    assert process.resident_bytes() == 500 * os.sysconf("SC_PAGE_SIZE")


COUNT_ARENAS = """
import ctypes, threading
from kotoba_server.daemon.process_memory import limit_arenas
limit_arenas()
barrier = threading.Barrier(6)
for _ in range(5):
    threading.Thread(target=lambda: (bytes(9_000), barrier.wait())).start()
barrier.wait()
ctypes.CDLL(None).malloc_stats()
"""


@pytest.mark.parametrize(("given", "arenas"), [({}, 2), ({"MALLOC_ARENA_MAX": "4"}, 4)])
def test_threads_share_two_arenas_unless_the_operator_chooses(given, arenas) -> None:
    if platform.libc_ver()[0] != "glibc":
        missing("linux")
    command = [sys.executable, "-c", COUNT_ARENAS]
    result = subprocess.run(command, env=given, capture_output=True, text=True, check=True)
    assert result.stderr.count("Arena ") == arenas


def limits_of(settings: NodeSettings) -> tuple[int, int]:
    config = settings.cluster_config()
    return config.memory_bytes_max, config.storage.column_cache_bytes_max


@pytest.mark.parametrize(
    ("given", "alone", "shared"),
    [
        ({}, (12 * GIB, 3 * GIB), (4 * GIB, GIB)),
        ({"column_cache_bytes_max": 0}, (12 * GIB, 0), (4 * GIB, 0)),
        ({"column_cache_bytes_max": 7}, (12 * GIB, 7), (4 * GIB, 7)),
        ({"memory_bytes_max": 8 * GIB}, (8 * GIB, 2 * GIB), (8 * GIB, 2 * GIB)),
    ],
)
def test_only_the_default_is_divided_among_processes(monkeypatch, given, alone, shared) -> None:
    monkeypatch.setattr(memory, "usable_memory_bytes", lambda: 12 * GIB)
    assert limits_of(load_settings(NodeSettings, given)) == alone
    machine = load_settings(NodeSettings, {**given, "processes": 3})
    assert [limits_of(server) for server in nodes_of(machine)] == [shared] * 3


def test_a_total_in_the_wrong_unit_is_refused() -> None:
    with pytest.raises(SettingError, match="--memory-bytes-max"):
        load_settings(NodeSettings, {"memory_bytes_max": 2048})


def test_a_negative_budget_is_refused() -> None:
    with pytest.raises(SettingError, match="--column-cache-bytes-max"):
        load_settings(NodeSettings, {"column_cache_bytes_max": -1})


@pytest.mark.parametrize(
    ("name", "given", "budget"),
    [
        ("KOTOBA_MEMORY_BYTES_MAX", "", str(2 * GIB)),
        ("KOTOBA_MEMORY_BYTES_MAX", str(GIB), str(GIB)),
        ("KOTOBA_COLUMN_CACHE_BYTES_MAX", "0", "0"),
    ],
)
def test_the_servers_of_a_local_cluster_share_the_default(monkeypatch, name, given, budget) -> None:
    monkeypatch.setenv(name, given)
    monkeypatch.setattr(memory, "usable_memory_bytes", lambda: 12 * GIB)
    program = f"import os; print(os.environ[{name!r}])"
    with closing(LocalCluster(3, processes=2)) as cluster:
        node = cluster.nodes["node1"]
        node.command = [sys.executable, "-c", program]
        cluster.start("node1")
        node.process.wait(10)
        assert node.log_tail() == budget


@pytest.mark.parametrize(
    ("given", "statement", "algorithm", "transactions", "detached"),
    [
        ({"memory_bytes_max": GIB}, GIB // 4, GIB, 2 * GIB, 2_000_000),
        ({"memory_bytes_max": 16 * GIB}, 2 * GIB, 8 * GIB, 4 * GIB, 8 << 20),
        ({"memory_bytes_max": 512 * GIB}, 64 * GIB, 256 * GIB, 128 * GIB, 100_000_000),
        (
            {"memory_bytes_max": 16 * GIB, "cypher_memory_bytes_max": GIB // 4},
            *(GIB // 4, GIB // 4, 4 * GIB, 8 << 20),
        ),
    ],
    ids=["never lower", "scaled", "within bounds", "set to the lowest default"],
)
def test_default_limits_follow_the_budget(given, statement, algorithm, transactions, detached):
    settings = load_settings(NodeSettings, given)
    limits = (config := settings.cluster_config()).limits
    governor = ResourceGovernor(pools_algorithms=config.algorithms_use_free_memory)
    pooled, raised = governor.for_algorithm(limits)
    assert (limits.cypher_memory_bytes_max, raised.cypher_memory_bytes_max) == (
        statement,
        algorithm,
    )
    assert pooled.reserve(raised).ceiling == governor.reserve(limits).ceiling
    assert limits.transaction_memory_bytes_max == transactions
    assert limits.detach_edges_max == detached
    changes = max(300_000, given["memory_bytes_max"] >> 15)
    assert limits.statement_changes_max == limits.statement_detach_edges_max == changes
    listed = {setting.name: setting.value for setting in listed_settings(settings)}
    assert listed["cypher_memory_bytes_max"] == str(statement)
