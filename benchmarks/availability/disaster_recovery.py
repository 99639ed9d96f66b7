"""Disaster recovery benchmark: recovery time and lost writes for each kind of loss.

    python -m benchmarks disaster-recovery --vertices 10000 --edges 40000 disk majority

Each case gets a three-server cluster with a graph, and a client that writes continuously. The
manual's commands run without delay, so the operator's reaction time is not included.
"""

import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from itertools import count, pairwise
from pathlib import Path
from typing import Annotated, Final

import httpx
import typer

from benchmarks.harness.command import say
from benchmarks.harness.imports import READY_S, measure, write_files
from kotoba_client import Client
from kotoba_server.daemon.dev_cluster import LocalCluster, node_environment

PARTITIONS: Final = 12
WRITE_EVERY_S: Final = 0.01
ATTEMPT_S: Final = 0.25
"""How long the client waits before it tries another server."""


class Writer:
    """A background client that writes serially, cycling through ``urls``."""

    def __init__(self, urls: list[str]) -> None:
        self.urls = urls
        self._acknowledged: dict[int, float] = {}
        self._stops = threading.Event()
        self._thread = threading.Thread(target=self._write, daemon=True)
        self._thread.start()
        time.sleep(2)  # the failure should hit a steady stream of writes

    def _write(self) -> None:
        with httpx.Client(timeout=ATTEMPT_S, trust_env=False) as http:
            for number in count():
                if self._stops.wait(WRITE_EVERY_S):
                    return
                url = f"{self.urls[number % len(self.urls)]}/v1/operations?forward=true"
                body = {"op": "create_node", "labels": ["Written"], "properties": {"n": number}}
                key = {"idempotency-key": f"write-{number}"}
                with suppress(httpx.HTTPError):
                    if http.post(url, json=body, headers=key).is_success:
                        self._acknowledged[number] = time.monotonic()

    def end(self) -> str:
        """Wait until writes resume, stop, and report the longest pause and the lost writes."""
        before = len(self._acknowledged)
        _seconds_until(lambda: len(self._acknowledged) > before)
        self._stops.set()
        self._thread.join()
        statement = {"statement": "MATCH (w:Written) RETURN collect(w.n)"}
        answer = httpx.post(f"{self.urls[0]}/v1/cypher", json=statement, timeout=30)
        lost = self._acknowledged.keys() - answer.raise_for_status().json()["rows"][0][0]
        times = self._acknowledged.values()
        pause_s = max(later - earlier for earlier, later in pairwise(times))
        return f"no write for {pause_s:.2f} s; {len(lost)} of {len(times)} are lost"


def _seconds_until(is_so: Callable[[], bool], began: float | None = None) -> float:
    began = began or time.monotonic()
    while not is_so():
        time.sleep(0.1)
    return time.monotonic() - began


def _whole_again(cluster: LocalCluster, began: float) -> str:
    """Wait until no server reports an issue, or a moving or under-replicated partition."""

    def is_whole(url: str) -> bool:
        issues, status = (httpx.get(f"{url}/v1/{path}").json() for path in ("issues", "status"))
        partitions = status["partitions"]
        return not (issues["issues"] or partitions["moving"] or partitions["under_replicated"])

    cluster.wait_ready(READY_S)
    took = _seconds_until(lambda: all(map(is_whole, cluster.urls)), began)
    return f"three copies again after {took:.1f} s"


@contextmanager
def _beside(cluster: LocalCluster, **options: object) -> Iterator[LocalCluster]:
    options["partition_count"] = PARTITIONS
    with LocalCluster(folder=cluster.folder / "other", options=options) as other:
        other.wait_ready(READY_S)
        yield other


def node(cluster: LocalCluster) -> str:
    writer = Writer(cluster.urls)
    cluster.kill("node3")
    time.sleep(5)  # downtime, so that it has writes to catch up on
    began = time.monotonic()
    cluster.start("node3")
    return f"{_whole_again(cluster, began)} from its start; {writer.end()}"


def disk(cluster: LocalCluster) -> str:
    writer, began = Writer(cluster.urls), time.monotonic()
    cluster.kill("node3")
    cluster.wipe("node3")
    measure(cluster, "members", "remove", "node3", "--force")
    cluster.start("node3")
    return f"{_whole_again(cluster, began)}; {writer.end()}"


def majority(cluster: LocalCluster) -> str:
    writer, began = Writer(cluster.urls), time.monotonic()
    for lost in ("node2", "node3"):
        cluster.kill(lost)
    for lost in ("node2", "node3"):
        cluster.wipe(lost)
    cluster.stop("node1")
    folder = f"--data-dir={cluster.nodes['node1'].data_dir}"
    command = [sys.executable, "-m", "kotoba_server", "recover", folder, "--yes"]
    subprocess.run(command, env=node_environment(), stdout=subprocess.DEVNULL, check=True)
    cluster.start("node1")
    cluster.wait_ready(READY_S)
    cluster.start()
    return f"{_whole_again(cluster, began)}; {writer.end()}"


def centre(cluster: LocalCluster) -> str:
    with _beside(cluster, primary_addresses=",".join(cluster.urls)) as other:
        measure(other, "standby", cluster.urls[0])
        status = f"{other.urls[0]}/v1/follow"
        copy_s = _seconds_until(lambda: httpx.get(status).json().get("state") == "following")
        _seconds_until(lambda: httpx.get(status).json()["lag_ms"] < 1_000)
        writer = Writer(cluster.urls)
        for lost in cluster.nodes:
            cluster.kill(lost)
        writer.urls = other.urls
        measure(other, "standby", "promote")
        return f"{writer.end()}; the first copy took {copy_s:.1f} s"


def data(cluster: LocalCluster) -> str:
    backups = cluster.folder.parent / "backups"
    measure(cluster, "backup", str(backups))
    with Client(*cluster.urls) as client:
        before = client.create_node("Last").timestamp
    measure(cluster, "delete", "--all", "--yes")
    files = [f"--{kind}={cluster.folder / kind}.ndjson" for kind in ("nodes", "edges")]
    export_s = measure(cluster, "export", f"--as-of={before}", *files).wall_s
    import_s = measure(cluster, "import", "--again", *files).wall_s
    began = time.monotonic()
    measure(cluster, "backup", str(backups))
    with _beside(cluster, backup_targets=backups) as other:
        restore_s = measure(other, "restore", str(backups), f"--as-of={before}").wall_s
        return (
            f"export {export_s:.1f} s, import {import_s:.1f} s; or an increment, a new cluster and "
            f"a restore {time.monotonic() - began:.1f} s, of which the restore {restore_s:.1f} s"
        )


LOSSES: Final = {loss.__name__: loss for loss in (node, disk, majority, centre, data)}


def main(
    losses: Annotated[list[str] | None, typer.Argument(help=f"Of {', '.join(LOSSES)}.")] = None,
    vertices: Annotated[int, typer.Option(min=1)] = 10_000,
    edges: Annotated[int, typer.Option(min=0)] = 40_000,
) -> None:
    """Cause each failure, and recover as docs/operate/disaster-recovery.md describes."""
    if unknown := set(losses or ()) - LOSSES.keys():
        raise typer.BadParameter(f"there is no loss {min(unknown)}")
    for loss in losses or LOSSES:
        with tempfile.TemporaryDirectory() as name:
            folder = Path(name)
            (folder / "backups").mkdir()
            options = {"backup_targets": folder / "backups", "partition_count": PARTITIONS}
            say(f"{loss}: {vertices + edges:,} entities")
            with LocalCluster(folder=folder / "cluster", options=options) as cluster:
                cluster.wait_ready(READY_S)
                files = write_files(folder, vertices, edges)
                measure(cluster, "import", "--bulk", "--again", *files)
                print(f"{loss:9} {LOSSES[loss](cluster)}", flush=True)
