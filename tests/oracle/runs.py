"""Starts the two servers, one after the other, and runs cases on them."""

from __future__ import annotations

import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from benchmarks.command import say
from benchmarks.neo4j_server import QUICK_START, neo4j_server
from kotoba_server.daemon.dev_cluster import LocalCluster, free_run
from tests.oracle.cases import Case
from tests.oracle.comparison import Difference, differences
from tests.oracle.database import Outcome, connected
from tests.oracle.recording import Recording

__all__ = ["compare", "kotoba_url", "record"]

_SETTINGS: Final = {"server.memory.pagecache.size": "128m", "dbms.cypher.min_replan_interval": "1h"}


def record(cases: Sequence[Case], recording: Recording) -> None:
    """Ask Neo4j for the outcomes that the recording lacks. If there are none, it is not started."""
    if not (new := [case for case in cases if not _is_answered(recording.get(case))]):
        return
    version = recording.version
    say(f"starting Neo4j {version}")
    with (
        tempfile.TemporaryDirectory(prefix="kotoba-oracle-") as home,
        neo4j_server(Path(home), version, settings=_SETTINGS, jvm_options=QUICK_START) as server,
        connected(server.url) as database,
    ):
        for case in _by_graph(new, "Neo4j"):
            if not _is_answered(recording.get(case)):  # another run may have asked meanwhile
                recording.put(case, database.run(case))


def _is_answered(outcome: Outcome | None) -> bool:
    """A timeout on a busy machine is no answer, so the next run asks again."""
    return outcome is not None and not any("TimedOut" in it.error for it in outcome.answers)


@contextmanager
def kotoba_url() -> Iterator[str]:
    with LocalCluster(1, options={"partition_count": 2}, bolt_port=free_run(1)) as cluster:
        cluster.wait_settled(120)
        yield f"bolt://{cluster.nodes['node1'].bolt_address}"


def compare(cases: Sequence[Case], recording: Recording, url: str) -> Iterator[Difference]:
    """Run recorded cases on the server at ``url``, whose data they replace."""
    with connected(url) as database:
        for case in _by_graph(cases, "Kotoba"):
            yield from differences(case, recording.get(case), database.run(case))


def _by_graph(cases: Sequence[Case], server: str) -> Iterator[Case]:
    """Yield the cases in the order that needs the fewest loads, and print the progress."""
    for done, case in enumerate(sorted(cases, key=lambda c: (c.graph.schema, c.graph.data))):
        if done % 500 == 0:
            say(f"{server}: {done:,} of {len(cases):,} cases")
        yield case
    say(f"{server}: all {len(cases):,} cases")
