"""Compares exports of one random graph with the previous release's, throughout an upgrade."""

import random
import subprocess
import sys
from contextlib import closing
from itertools import islice
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

from kotoba_client import Client
from kotoba_server.daemon.dev_cluster import LocalCluster
from tests.app.cli.export_graphs import file_content, statements
from tests.documents import ROOT
from tests.oracle.regressions.confirmation import Deviation, Findings
from tests.oracle.regressions.operations import differences
from tests.previous_release import PREVIOUS, extract, python_path, start_from

__all__ = ["examine"]

_PATIENCE_S: Final = 120
_EXPORTS: Final = (
    "--nodes=nodes.parquet --edges=edges.csv",
    "--nodes=nodes.tsv --edges=edges.parquet",
    "--nodes=nodes.ndjson --edges=edges.ndjson",
    "graph.graphml",
)


def examine(seed: int) -> Findings:
    findings = Findings(1)
    with closing(LocalCluster(3, options={"partition_count": 4})) as cluster:
        source, url = extract(PREVIOUS, cluster.folder / "source"), cluster.urls[0]
        _, current = start_from(source, cluster)
        cluster.start()
        cluster.wait_settled(_PATIENCE_S)
        with Client(url) as client:
            for statement, parameters in statements(random.Random(seed)):
                client.cypher(statement, parameters)
        expected = _export(source, url)

        def compare(kind: str, command_source: Path) -> None:
            found = differences(expected, _export(command_source, url))
            if lines := [line[:400] for line in islice(found, 5)]:
                findings.confirmed[kind] = [Deviation(kind, 1, lines)]

        def upgrade(*names: str) -> None:
            for name in names:
                cluster.nodes[name].command = current[name]
                cluster.restart(name)
                cluster.wait_ready(_PATIENCE_S)

        compare("exports before an upgrade", ROOT)
        upgrade("node1")
        compare("exports during an upgrade", ROOT)
        upgrade("node2", "node3")
        compare("exports after an upgrade", ROOT)
        compare("exports by the release's command", source)
    return findings


def _export(source: Path, url: str) -> dict[str, Any]:
    path = python_path(source)
    command = ["env", path, Path(sys.executable).with_name("kotoba"), f"--url={url}", "export"]
    with TemporaryDirectory() as folder:
        for arguments in _EXPORTS:
            done = subprocess.run(
                [*command, *arguments.split()], cwd=folder, capture_output=True, check=False
            )
            assert not done.returncode, done.stderr
        return {file.name: file_content(file) for file in Path(folder).iterdir()}
