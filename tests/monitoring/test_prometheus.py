"""Tests alerts and Grafana panels with a real Prometheus that scrapes real servers.

Grafana itself is not needed: its queries are read from the dashboard file.
"""

from functools import partial
from pathlib import Path
from typing import Any, Final

import httpx
import orjson
import pytest

from kotoba_server.cli.commands.certs import NodeSpec, make_certificates
from kotoba_server.daemon.dev_cluster import LocalCluster
from tests.monitoring.prometheus import MONITORING, WINDOW, Prometheus
from tests.process.test_full_disk import disk, fill_to_the_last_byte
from tests.waiting import eventually

__all__ = ["disk"]

pytestmark = [
    pytest.mark.process,
    pytest.mark.slow,
]

START_S: Final = 60.0
NOTICE_S: Final = 60.0
"""Covers the failure timeout of fifteen seconds and a few scrapes."""

PANELS: Final[list[dict[str, Any]]] = [
    panel
    for panel in orjson.loads((MONITORING / "grafana/dashboards/kotoba.json").read_bytes())[
        "panels"
    ]
    if panel["type"] != "row"
]


def work(url: str) -> None:
    """Send a few writes and reads."""
    with httpx.Client(
        base_url=url, follow_redirects=True, timeout=START_S, trust_env=False
    ) as client:
        for number in range(20):
            body = {"op": "create_node", "labels": ["Thing"], "properties": {"number": number}}
            cid = client.post("/v1/operations", json=body).raise_for_status().json()["cid"]
            client.get(f"/v1/nodes/{cid}").raise_for_status()


def wait_until_no_alert_holds(prometheus: Prometheus) -> None:
    """Wait until every alert has been silent at least once, with samples in its window.

    A slow start or a stall of the machine raises some alerts, but only for the length of a window.
    """

    def is_silent(alert: str) -> bool:
        return alert not in prometheus.firing()

    sampled = f"count_over_time(kotoba_ready[{WINDOW}]) >= 4"
    eventually(lambda: len(prometheus.ask(sampled)) == 3, START_S, "samples of each server")
    for alert in prometheus.firing():
        eventually(partial(is_silent, alert), 2 * NOTICE_S, f"{alert} ends")


def test_a_killed_server_raises_an_alert_and_every_panel_has_data(tmp_path: Path) -> None:
    with (
        LocalCluster(3, options={"partition_count": 8}) as cluster,
        Prometheus(tmp_path, cluster.urls) as prometheus,
    ):
        cluster.wait_settled(START_S)
        eventually(lambda: len(prometheus.ask("kotoba_ready == 1")) == 3, START_S, "3 ready")
        wait_until_no_alert_holds(prometheus)
        cluster.kill("node3")
        for url in cluster.urls[:2]:
            work(url)
        expected = {"KotobaNodeFailed", "KotobaNotScraped", "KotobaUnderReplicated"}
        eventually(
            lambda: expected == prometheus.firing() & {*expected, "KotobaNoLeader"},
            NOTICE_S,
            "node3 is missed, and every partition has a leader",
        )
        for panel in PANELS:
            for target in panel["targets"]:
                query = target["expr"].replace("$__rate_interval", "1m")
                # A scrape that times out hides its series until the next one.
                eventually(partial(prometheus.ask, query), NOTICE_S, f"{panel['title']}: {query}")
        cluster.start("node3")
        eventually(lambda: not expected & prometheus.firing(), NOTICE_S, "it is back")


def test_prometheus_scrapes_a_cluster_with_keys_and_tls(tmp_path: Path) -> None:
    make_certificates(tmp_path, [NodeSpec("node1", ("127.0.0.1",))])
    key = tmp_path / "metrics.key"
    key.write_text("0123456789abcdef" * 4)
    with (
        LocalCluster(1, options={"admin_key_file": key}, certs=tmp_path) as cluster,
        Prometheus(tmp_path, cluster.urls, tls=tmp_path) as prometheus,
    ):
        cluster.wait_ready(START_S)
        eventually(lambda: bool(prometheus.ask("kotoba_ready == 1")), START_S, "it is let in")


def test_a_full_disk_raises_an_alert(disk: Path, tmp_path: Path) -> None:
    with (
        LocalCluster(1, folder=disk / "cluster") as cluster,
        Prometheus(tmp_path, cluster.urls) as prometheus,
    ):
        cluster.wait_ready(START_S)
        eventually(lambda: bool(prometheus.ask("kotoba_ready == 1")), START_S, "it is ready")
        assert "KotobaDiskFull" not in prometheus.firing()
        fill_to_the_last_byte(disk)
        eventually(lambda: "KotobaDiskFull" in prometheus.firing(), NOTICE_S, "it is full")
