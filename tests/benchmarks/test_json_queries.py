"""Tests the graph benchmark's generator, reference model, queries and report."""

import csv
import io
from pathlib import Path

import pytest
from rich.console import Console

from benchmarks.queries.json_queries.model import Graph
from benchmarks.queries.json_queries.questions import SIZES, Questions
from benchmarks.queries.json_queries.report import as_json, print_report
from benchmarks.queries.json_queries.run import Asked, Loaded, Loading, Pass, Plan, Results


@pytest.mark.parametrize(("vertices", "edges"), [(10, 20), (500, 2_500), (300, 100)])
def test_the_graph_has_exactly_what_was_asked_for(vertices: int, edges: int) -> None:
    graph = Graph.grow(vertices, edges)
    assert len(graph.edges) == len(set(graph.edges)) == edges
    assert all(0 <= a < vertices and 0 <= b < vertices and a != b for a, b in graph.edges)


def test_the_same_seed_generates_the_same_graph() -> None:
    assert Graph.grow(200, 1_000).edges == Graph.grow(200, 1_000).edges
    assert Graph.grow(200, 1_000).edges != Graph.grow(200, 1_000, seed=1).edges


def test_edges_follow_preferential_attachment() -> None:
    graph = Graph.grow(2_000, 10_000)
    degrees = sorted(len(followers) for followers in graph.followers)
    assert degrees[-1] > 20 * (10_000 / 2_000) / 2


def test_expected_results_are_computed_for_a_small_graph() -> None:
    graph = Graph(5, [], [[] for _ in range(5)], [[] for _ in range(5)])
    for source, target in ((0, 1), (1, 2), (2, 0), (3, 2)):
        graph._add(source, target)
    assert [graph.reached(0, depth) for depth in (1, 2, 3)] == [2, 3, 3]
    assert graph.distance(0, 3) == 2
    assert graph.distance(0, 0) == 0
    assert graph.distance(0, 4) is None


def test_the_generated_files_can_be_imported(tmp_path: Path) -> None:
    graph = Graph.grow(10, 20)
    nodes, edges = graph.write(tmp_path)
    with nodes.open() as stream:
        rows = list(csv.reader(stream))
    assert rows[0] == [":ID", "name", "age:int", "city"]
    assert len(rows) == 11
    with edges.open() as stream:
        assert len(list(csv.reader(stream))) == 21


def results() -> Results:
    cold, warm = Pass([float(n) for n in range(1, 101)], misses=9), Pass([0.25], hits=3, misses=1)
    wrong = Asked("shortest path", 5, Pass([7.0]), Pass([7.0], wrong=1), Pass(), Pass())
    loading = Loading(Loaded(100, 2.0), Loaded(500, 5.0), 60.0, [100.0, 200.0], 1 << 20)
    in_turn = Pass([2.0, 3.0, 2.0, 3.0])
    return Results(loading, [Asked("count", 1, cold, warm, Pass([0.75]), in_turn), wrong])


def test_starts_are_chosen_by_the_size_of_their_neighbourhoods() -> None:
    questions = Questions(Graph.grow(2_000, 10_000), {n: str(n) for n in range(2_000)}, 10)
    kinds = {kind.name: kind for kind in questions.of_the_graph()}
    for depth, size in SIZES.items():
        counts = kinds[f"{depth}-hop count"]
        assert all(one.right == pytest.approx(size, rel=0.1) for one in counts.questions)
        assert [one.right for one in counts.statements] == [one.right for one in counts.questions]
    assert all(len({one[:2] for one in kind.questions}) == 10 for kind in kinds.values())


def test_the_report_shows_rates_latencies_and_errors() -> None:
    console = Console(file=io.StringIO(), width=130)
    print_report(console, results(), Plan())
    assert isinstance(console.file, io.StringIO)
    text = console.file.getvalue()
    for part in ("51.0", "100.0", "0.25", "75%", "0.75", "x 1.50", "106 right", "1 wrong"):
        assert part in text
    assert "vertices  " in text
    assert "import 60 MiB, servers 100, 200" in text


def test_every_latency_is_in_the_json() -> None:
    document = as_json(results(), Plan())
    assert len(document["results"]["asked"][0]["cold"]["latencies_ms"]) == 100
    assert document["plan"]["vertices"] == 100_000
