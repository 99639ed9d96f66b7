"""Tests the load charts and the server table of the cluster page, with scripted readings."""

import itertools
from collections.abc import Callable, Iterator
from typing import Any, Final

import pytest

from cluster_core.common.release import VERSION
from kotoba_server.daemon.dev_cluster import LocalCluster
from tests.dashboard.visit import Visitor, eventually, expect, look

pytestmark = [pytest.mark.process, pytest.mark.slow]

DISK: Final = {
    "disk_state": "ok",
    "disk_bytes": 1 << 30,
    "disk_free_bytes": 3 << 30,
    "disk_capacity_bytes": 8 << 30,
}
INKED: Final = """(canvas) => {
  const { width, height } = canvas, context = canvas.getContext("2d");
  const inked = (x) => context.getImageData(x, 0, width / 2, height).data.some(Boolean);
  return [inked(0), inked(width / 2)];
}"""
"""Whether anything is drawn in the left and in the right half of a canvas."""


@pytest.fixture(scope="module")
def cluster(browser: Any, tmp_path_factory: pytest.TempPathFactory) -> Iterator[LocalCluster]:
    folder = tmp_path_factory.mktemp("cluster")
    with LocalCluster(3, folder=folder, options={"partition_count": 2}) as servers:
        servers.wait_settled()
        yield servers


@pytest.fixture
def page(visitor: Visitor, cluster: LocalCluster) -> Any:
    return visitor.open(f"{cluster.urls[0]}/#cluster")


def row(page: Any, name: str) -> Any:
    table = page.get_by_role("region", name="Resource usage")
    return table.get_by_role("row").filter(has_text=name)


def figure(page: Any, title: str) -> Any:
    return page.get_by_role("region", name=title, exact=True).get_by_role("paragraph")


def script(page: Any, servers: Callable[[int], list[dict[str, Any]]]) -> None:
    """Answer the n-th poll with ``servers(n)``."""
    polls = itertools.count(1)
    page.route(
        "**/v1/usage",
        lambda route: route.fulfill(json={"servers": servers(next(polls)), "unreachable": []}),
    )
    page.reload()


def reading(name: str, seconds: int, rates: dict[float, int]) -> dict[str, Any]:
    """Return the usage of a server that has run ``rates[ms]`` statements a second of each duration.

    Its first statements were slow, which must not affect the current percentile.
    """
    counts = {ms: rate * seconds for ms, rate in rates.items()} | {9_000: 5_000}
    return {
        **DISK,
        "member_id": name,
        "node_id": name,
        "version": VERSION,
        "uptime_s": 7_200 + seconds,
        "cpu_s": seconds / 4,
        "memory_bytes": 1 << 29,
        "memory_budget_bytes": 1 << 31,
        "statements": sum(counts.values()),
        "statement_errors": seconds,
        "statement_durations": [{"upto_ms": ms, "count": count} for ms, count in counts.items()],
    }


def test_real_servers_show_every_figure_also_in_a_named_database(
    visitor: Visitor, cluster: LocalCluster
) -> None:
    page = visitor.open(f"{cluster.urls[0]}/?database=neo4j#cluster")
    for text in (VERSION, "% of a core", "MiB of", "free"):
        expect(row(page, "node3")).to_contain_text(text)


def test_the_servers_rates_add_up_and_their_histograms_merge(page: Any) -> None:
    unmeasured = {"version": "<b>0.9.0</b>", "cpu_s": None, "memory_bytes": None}
    script(
        page,
        lambda poll: [
            reading("node1", 2 * poll, {1: 90}),
            reading("node2", 2 * poll, {20: 6, 300: 4}),
            reading("node3", 0, {}) | unmeasured | {"disk_state": "nearly_full"},
        ],
    )
    expect(figure(page, "Cypher statements")).to_have_text("100 per second")
    expect(figure(page, "Failed statements")).to_have_text("2 per second")
    expect(figure(page, "p95 latency")).to_have_text("20 ms")
    expect(page.get_by_role("heading", name="Cypher statements")).to_contain_text("without node3")
    disk = "3.0 GiB free · store 1.0 GiB"
    expect(row(page, "node1").get_by_role("cell")).to_contain_text(
        [VERSION, "2 h", "90", "25 % of a core", "512.0 MiB of 2.0 GiB budget", disk]
    )
    expect(row(page, "node3").get_by_role("cell")).to_have_text(
        ["disk nearly full", "<b>0.9.0</b>", "2 h", *"\N{EN DASH}" * 3, disk]
    )
    look(page, "the servers")


def test_a_restarted_server_gives_no_rate(page: Any) -> None:
    script(
        page,
        lambda poll: [reading("node1", poll, {1: 7}), reading("node2", 1_000 - poll, {1: 50})],
    )
    expect(figure(page, "Cypher statements")).to_have_text("7 per second")


def test_a_chart_is_empty_before_the_page_was_opened(page: Any) -> None:
    canvas = page.get_by_role("img", name="Changes led by node1").locator("canvas")
    eventually(lambda: canvas.evaluate(INKED) == [False, True])
