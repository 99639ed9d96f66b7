"""Graph benchmark driver: loads the graph with ``kotoba import``, then runs queries serially.

Each kind of query runs in three passes:

- *Cold*: on restarted servers, whose caches hold only what this pass has read. Their files are
  still in the operating system's page cache.
- *Warm*: the same queries again on the same servers.
- *Written*: each query follows an unrelated write, because a snapshot is cheaper without writes.

Queries with a Cypher equivalent also run warm in both forms, alternately, so that a slow period of
the machine affects both.
"""

import itertools
import resource
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass, field
from http import HTTPStatus
from pathlib import Path
from typing import Final

import orjson

from benchmarks.harness.usage import file_sizes
from benchmarks.queries.json_queries.connection import Connection
from benchmarks.queries.json_queries.model import Graph
from benchmarks.queries.json_queries.questions import Kind, Questions
from cluster_core.graph.model.cid import cid_text
from kotoba_client import Client
from kotoba_server.daemon.dev_cluster import LocalCluster
from kotoba_server.importer.ledger import Ledger

__all__ = ["Asked", "Loaded", "Loading", "Pass", "Plan", "Results", "load", "run"]

_READY_S: Final = 60.0
_INDEX_S: Final = 60.0
_STATE: Final = "state"
"""The import's saved state, in the folder of its input files."""
_LOADED: Final = "loaded"
"""Marker file: the folder holds a completely loaded graph."""
_WRITE: Final = orjson.dumps({"op": "create_node", "labels": ["Bystander"]})
_SETTLE_S: Final = 4.0
"""Time for leaders to move to their preferred servers after a start."""


@dataclass(frozen=True, slots=True)
class Plan:
    """The size of the graph, and the limits on each pass."""

    vertices: int = 100_000
    edges: int = 500_000
    seconds: float = 10.0
    asked_max: int = 500
    load_s_max: float = 1_800.0


@dataclass(slots=True)
class Loaded:
    rows: int
    seconds: float

    @property
    def per_second(self) -> float:
        return self.rows / max(self.seconds, 1e-9)


@dataclass(slots=True)
class Pass:
    """Latencies, wrong results, and record cache hits and misses of one pass."""

    latencies_ms: list[float] = field(default_factory=list)
    wrong: int = 0
    hits: int = 0
    misses: int = 0

    def percentile_ms(self, percent: float) -> float:
        ordered = sorted(self.latencies_ms)
        return ordered[min(len(ordered) - 1, int(len(ordered) * percent / 100))] if ordered else 0.0


@dataclass(slots=True)
class Asked:
    """Results for one kind of query; ``vertices`` is the median result size."""

    name: str
    vertices: float
    cold: Pass
    warm: Pass
    written: Pass
    in_turn: Pass
    """Warm pass that alternates each query with its Cypher form. Empty if there is none."""

    @property
    def passes(self) -> tuple[Pass, ...]:
        return self.cold, self.warm, self.written, self.in_turn

    @property
    def wrong(self) -> int:
        return sum(one.wrong for one in self.passes)

    @property
    def cypher_ratio(self) -> float | None:
        """The median latency of the Cypher form divided by that of the JSON query."""
        took = self.in_turn.latencies_ms
        return statistics.median(took[1::2]) / statistics.median(took[::2]) if took[1:] else None


@dataclass(slots=True)
class Loading:
    nodes: Loaded
    edges: Loaded
    client_peak_mib: float
    node_peaks_mib: list[float]
    disk_bytes: int


@dataclass(slots=True)
class Results:
    loading: Loading | None
    """None if the graph was already loaded."""
    asked: list[Asked]


def run(plan: Plan, folder: Path, say: Callable[[str], None]) -> Results:
    """Run the benchmark, reusing a graph of this size in ``folder`` if there is one."""
    say(f"growing {plan.vertices:,} vertices and {plan.edges:,} edges")
    graph = Graph.grow(plan.vertices, plan.edges)
    folder /= f"{plan.vertices}-{plan.edges}"
    folder.mkdir(parents=True, exist_ok=True)
    with closing(LocalCluster(3, folder=folder)) as cluster:
        loading = None if (folder / _LOADED).exists() else _loading(cluster, graph, plan, say)
        with closing(Ledger(folder / _STATE)) as ledger:
            cids = {int(key[1]): cid_text(digest) for key, digest in ledger.names.written()}
        assert len(cids) == plan.vertices, "every vertex was loaded"
        questions = Questions(graph, cids, plan.asked_max)
        kinds = [*questions.of_the_graph(), questions.finds("find, by a scan")]
        asked = [_ask(cluster, kind, plan.seconds, say) for kind in kinds]
        with _index(cluster.urls[0]):
            asked.append(_ask(cluster, questions.finds("find, by an index"), plan.seconds, say))
        return Results(loading, asked)


def _loading(
    cluster: LocalCluster, graph: Graph, plan: Plan, say: Callable[[str], None]
) -> Loading:
    cluster.start()
    cluster.wait_ready(_READY_S)
    nodes, edges = load(cluster.urls[0], graph, cluster.folder, plan.load_s_max, say)
    (cluster.folder / _LOADED).touch()
    peak = resource.getrusage(resource.RUSAGE_CHILDREN).ru_maxrss / 1024
    sizes = file_sizes(cluster.folder)
    stored = sum(size for path, size in sizes.items() if path.suffix in (".sst", ".log"))
    return Loading(nodes, edges, peak, _peaks_mib(cluster), stored)


def load(
    url: str, graph: Graph, folder: Path, seconds_max: float, say: Callable[[str], None]
) -> tuple[Loaded, Loaded]:
    """Import the vertices and the edges of ``graph``, by way of files in ``folder``."""
    nodes, edges = graph.write(folder)
    state = folder / _STATE
    return (
        _load(url, "nodes", f"Person={nodes}", state, seconds_max, say),
        _load(url, "edges", f"FOLLOWS={edges}", state, seconds_max, say),
    )


def _load(
    url: str, kind: str, what: str, state: Path, seconds_max: float, say: Callable[[str], None]
) -> Loaded:
    say(f"loading {kind}")
    command = "from kotoba_server.cli import client; client()"
    ended = subprocess.run(
        [
            *(sys.executable, "-c", command, "--url", url),
            *("import", f"--{kind}", what, "--state", str(state), "--json"),
        ],
        stdout=subprocess.PIPE,
        timeout=seconds_max,
        check=True,
    )
    summary = orjson.loads(ended.stdout)
    assert summary["errors"] == 0
    return Loaded(summary["files"][0]["written"], summary["seconds"])


def _peaks_mib(cluster: LocalCluster) -> list[float]:
    """Return the peak resident memory of each server, if the system reports it."""
    peaks = []
    for node in cluster.nodes.values():
        assert node.process is not None
        status = Path(f"/proc/{node.process.pid}/status")
        if status.exists():
            lines = status.read_text().splitlines()
            peaks += [int(one.split()[1]) / 1024 for one in lines if one.startswith("VmHWM")]
    return peaks


def _ask(cluster: LocalCluster, kind: Kind, seconds: float, say: Callable[[str], None]) -> Asked:
    say(kind.name)
    cluster.stop()
    cluster.start()
    cluster.wait_ready(_READY_S)
    time.sleep(_SETTLE_S)
    with ExitStack() as stack:
        connections = [
            stack.enter_context(closing(Connection(node.address)))
            for node in cluster.nodes.values()
        ]
        cold = _pass(connections, kind, seconds)
        asked = kind._replace(questions=kind.questions[: len(cold.latencies_ms)])
        warm = _pass(connections, asked, seconds)
        pairs = zip(asked.questions, kind.statements, strict=False)
        in_turn = _pass(connections, kind._replace(questions=[*itertools.chain(*pairs)]), seconds)
        written = _pass(connections, asked, seconds, writes=True)
    vertices = statistics.median(one.vertices for one in asked.questions)
    return Asked(kind.name, vertices, cold, warm, written, in_turn)


def _pass(
    connections: list[Connection], kind: Kind, seconds: float, *, writes: bool = False
) -> Pass:
    """Run one pass, sending the queries to the servers in turn."""
    done = Pass()
    hits, misses = _hits_and_misses(connections)
    ends = time.monotonic() + seconds
    for question, connection in zip(kind.questions, itertools.cycle(connections)):
        if (
            writes
            and connection.ask("/v1/operations?forward=true", _WRITE).status != HTTPStatus.CREATED
        ):
            raise RuntimeError(f"{kind.name}: a write failed")
        answer = connection.ask(question.path, question.body)
        if answer.status != HTTPStatus.OK:
            raise RuntimeError(f"{kind.name}: {answer.body!r}")
        done.latencies_ms.append(answer.took_ms)
        done.wrong += kind.told(orjson.loads(answer.body)) != question.right
        if time.monotonic() >= ends:
            break
    after = _hits_and_misses(connections)
    done.hits, done.misses = after[0] - hits, after[1] - misses
    return done


def _hits_and_misses(connections: list[Connection]) -> list[int]:
    lines = [line for one in connections for line in one.ask("/metrics").body.splitlines()]
    return [
        sum(int(float(line.split()[1])) for line in lines if line.startswith(name))
        for name in (b"kotoba_cache_hits_total", b"kotoba_cache_misses_total")
    ]


@contextmanager
def _index(url: str) -> Iterator[None]:
    """Build an index on Person.name, and drop it afterwards so that the folder can be reused."""
    with Client(url) as db:
        deadline = time.monotonic() + _INDEX_S
        try:
            while db.create_index("Person", "name").state != "ready":
                if time.monotonic() >= deadline:
                    raise TimeoutError("the index is not built")
                time.sleep(0.2)
            yield
        finally:
            db.drop_index("Person", "name")
