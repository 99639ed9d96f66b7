"""Backup and restore benchmark: cost and completeness under load, to a folder and to S3.

    python -m benchmarks backup --entities 1000000

For each target, a full and an incremental backup are taken while clients write, and verified. The
last one is then restored into five servers with twice as many partitions, and the entity counts are
compared.
"""

import json
import os
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from typing import Annotated, Any, Final

import typer

from benchmarks.harness.command import say
from benchmarks.harness.http.load import Measured, run_load
from benchmarks.harness.imports import write_files
from benchmarks.harness.s3_server import BUCKET, s3_server
from kotoba_server.daemon.dev_cluster import LocalCluster, node_environment

READY_S: Final = 120.0
LOAD_S: Final = 2.0
"""Load is applied in intervals of this length."""


def _kotoba(cluster: LocalCluster, *arguments: str) -> str:
    command = [sys.executable, "-c", "from kotoba_server.cli import client; client()"]
    return subprocess.run(
        [*command, f"--url={cluster.urls[0]}", *arguments],
        env=node_environment(),
        stdout=subprocess.PIPE,
        text=True,
        check=True,
    ).stdout


def _load(cluster: LocalCluster, connections: int) -> Measured:
    return run_load("kotoba-write", cluster.urls, connections=connections, seconds=LOAD_S)


def _told(stretches: list[Measured]) -> str:
    total = Measured()
    for one in stretches:
        total += one
    rate, failed = total.per_second / len(stretches), total.refused + total.broken
    return f"{rate:6,.0f} writes/s, p99 {total.percentile_ms(99):5.1f} ms, {failed} failed"


def _under_load(cluster: LocalCluster, connections: int, *arguments: str) -> str:
    """Take a backup under write load and return a line of results."""
    with ThreadPoolExecutor(1) as beside:
        began = time.monotonic()
        backing_up = beside.submit(
            lambda: (_kotoba(cluster, "backup", "--json", *arguments), time.monotonic() - began)
        )
        stretches = [_load(cluster, connections)]
        while not backing_up.done():
            stretches.append(_load(cluster, connections))
    output, seconds = backing_up.result()
    backup = json.loads(output)
    return (
        f"{backup['kind']:10} {backup['rows']:10,} rows {backup['bytes'] / 2**20:7.1f} MiB "
        f"{seconds:6.1f} s   meanwhile {_told(stretches)}"
    )


def _counts(cluster: LocalCluster) -> dict[str, Any]:
    queries = {of: json.dumps({"kind": "count", "of": of}) for of in ("nodes", "edges")}
    asked = {of: _kotoba(cluster, "query", "--json", query) for of, query in queries.items()}
    return {of: json.loads(answer)["rows"][0]["count"] for of, answer in asked.items()}


def main(
    entities: Annotated[int, typer.Option(min=5, help="A fifth of them vertices.")] = 1_000_000,
    partitions: Annotated[int, typer.Option(min=1, max=512)] = 64,
    share: Annotated[
        float, typer.Option(min=0.01, max=1, help="Share of a core on each server.")
    ] = 0.2,
    connections: Annotated[int, typer.Option(min=1, help="Number of writers.")] = 6,
    s3: Annotated[bool, typer.Option(help="Also to moto's server.")] = True,
    restore: Annotated[bool, typer.Option(help="Also restore the last one.")] = True,
) -> None:
    """Load a graph into three servers, and back it up while clients write."""
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        (folder / "backups").mkdir()
        targets = [str(folder / "backups"), *([BUCKET] if s3 else [])]
        os.environ.update(stack.enter_context(s3_server()) if s3 else {})
        options = {"backup_targets": ",".join(targets), "partition_count": partitions}
        with LocalCluster(3, folder=folder / "first", options=options) as cluster:
            say(f"loading {entities:,} entities")
            cluster.wait_ready(READY_S)
            files = write_files(folder, entities // 5, entities - entities // 5)
            _kotoba(cluster, "import", "--bulk", *files)
            print(f"without a backup: {_told([_load(cluster, connections) for _ in range(3)])}")
            for target in targets:
                print(target)
                for _ in ("full", "increment"):
                    print(_under_load(cluster, connections, target, f"--share={share}"), flush=True)
                began, found = time.monotonic(), _kotoba(cluster, "verify", "--json", target)
                verified = {of: json.loads(found)[of] for of in ("nodes", "edges")}
                print(f"verified   {verified} in {time.monotonic() - began:.1f} s", flush=True)
        if not restore:
            return
        options["partition_count"] = 2 * partitions
        with LocalCluster(5, folder=folder / "second", options=options) as cluster:
            cluster.wait_ready(READY_S)
            began = time.monotonic()
            _kotoba(cluster, "restore", "--forget-keys", targets[-1])
            seconds, counted = time.monotonic() - began, _counts(cluster)
            print(f"restored   {counted} in {seconds:.1f} s")
            if counted != verified:
                raise SystemExit("the restored cluster has another graph")
