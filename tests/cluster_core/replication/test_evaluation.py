"""Tests of the leader's view: the store with an overlay of in-flight mutations."""

import random

import pytest

from cluster_core.common.ports import DATA
from cluster_core.graph.indexes.definitions import PRESENT
from cluster_core.replication.evaluation import Evaluation
from cluster_core.storage import keys
from cluster_core.storage.dead_spans import DeadSpans
from cluster_core.storage.memory import MemoryEngine
from tests.simulation.harness.eager_spans import eager_spans

GROUP = 7
HUB, OTHER = b"h" * 32, b"o" * 32
FAR = b"f" * 32
OUT = keys.out_prefix(GROUP, HUB)


def edge(number: int, source: bytes = HUB) -> bytes:
    return keys.out_edge(GROUP, source, "KNOWS", FAR, bytes((number,)) * 32)


@pytest.fixture
def evaluation() -> Evaluation:
    """Edges 1 and 2 of the hub are applied."""
    engine = MemoryEngine()
    batch = engine.batch()
    for number in (1, 2):
        batch.put(DATA, keys.versioned(edge(number), 10), PRESENT)
    engine.write(batch)
    return Evaluation(engine, GROUP, [])


def test_edges_in_flight_overlay_those_of_the_store(evaluation: Evaluation) -> None:
    draft = evaluation.begin(1)
    draft.write(edge(1), b"", 20)
    draft.write(edge(3), PRESENT, 20)
    draft.write(edge(4, OTHER), PRESENT, 20)
    draft.write(keys.in_edge(GROUP, HUB, "KNOWS", FAR, b"i" * 32), PRESENT, 20)
    assert set(evaluation.edges(OUT, 10)) == {edge(2), edge(3)}
    assert evaluation.edges(keys.out_prefix(GROUP, OTHER), 10) == [edge(4, OTHER)]


def test_applied_writes_leave_the_overlay_and_rewritten_keys_stay(
    evaluation: Evaluation,
) -> None:
    first = evaluation.begin(1)
    first.write(edge(3), PRESENT, 20)
    first.write(edge(4), PRESENT, 20)
    second = evaluation.begin(2)
    second.write(edge(3), b"", 30)
    second.write(edge(1), b"", 30)
    evaluation.applied(1)  # the store of this test does not get it
    assert evaluation.edges(OUT, 10) == [edge(2)]
    evaluation.applied(2)
    assert evaluation.edges(OUT, 10) == [edge(1), edge(2)]
    assert not evaluation._versions
    assert not evaluation._adjacent


def test_an_evaluation_looks_at_the_edges_of_its_vertex_only(
    evaluation: Evaluation, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A turn that deletes a thousand vertices would walk all of its writes a thousand times."""
    draft = evaluation.begin(1)
    for number in range(100):
        draft.write(edge(number, OTHER), PRESENT, 20)
    looked_at: list[bytes] = []

    class Versions(dict[bytes, tuple[int, bytes, int]]):
        def __getitem__(self, key: bytes) -> tuple[int, bytes, int]:
            looked_at.append(key)
            return super().__getitem__(key)

        def items(self) -> None:  # type: ignore[override]
            raise AssertionError("all of it is walked")

    monkeypatch.setattr(evaluation, "_versions", Versions(evaluation._versions))
    assert len(evaluation.edges(OUT, 10)) == 2
    assert not looked_at


def store(engine: MemoryEngine, versions: dict[bytes, tuple[int, bytes]]) -> None:
    batch = engine.batch()
    for key, (timestamp, value) in versions.items():
        batch.put(DATA, keys.versioned(key, timestamp), value)
    engine.write(batch)


def test_an_edge_in_a_dead_span_is_found_in_flight_and_applied() -> None:
    engine = MemoryEngine()
    store(engine, {edge(number): (10, PRESENT) for number in range(41)})
    store(engine, {edge(number): (20, b"") for number in range(41) if number != 35})
    spans = DeadSpans(engine, lambda: keys.TIMESTAMP_MAX)
    evaluation = Evaluation(engine, GROUP, [], dead_spans=spans)
    assert evaluation.edges(OUT, 10) == [edge(35)]
    assert spans.is_empty(OUT, edge(34), 20)
    evaluation.begin(1).write(edge(3), PRESENT, 30)
    assert evaluation.edges(OUT, 10) == [edge(3), edge(35)]
    spans.split(GROUP, [keys.versioned(edge(3), 30)])
    store(engine, {edge(3): (30, PRESENT)})
    evaluation.applied(1)
    assert evaluation.edges(OUT, 10) == [edge(3), edge(35)]


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(200))
@eager_spans()
def test_skipping_deleted_edges_hides_no_live_edge(seed: int) -> None:
    """Edges come and go, are in flight and applied, while others pass over the dead ones."""
    source = random.Random(seed)
    engine = MemoryEngine()
    spans = DeadSpans(engine, lambda: keys.TIMESTAMP_MAX)
    evaluation = Evaluation(engine, GROUP, [], dead_spans=spans)
    expected: dict[bytes, bytes] = {}
    flight: list[dict[bytes, tuple[int, bytes]]] = []
    index = applied = 0
    for timestamp in range(1, 150):
        act = source.random()
        if act < 0.4:
            index += 1
            draft = evaluation.begin(index)
            flight.append({})
            for number in source.sample(range(12), source.randint(1, 4)):
                value = PRESENT if source.random() < 0.4 else b""
                draft.write(edge(number), value, timestamp)
                flight[-1][edge(number)] = (timestamp, value)
                expected[edge(number)] = value
        elif act < 0.7 and flight:
            spans.split(GROUP, [keys.versioned(key, at) for key, (at, _) in flight[0].items()])
            store(engine, flight.pop(0))
            applied += 1
            evaluation.applied(applied)
        else:
            evaluation.edges(OUT, source.randint(1, 5))
        live = {key for key, value in expected.items() if value}
        assert set(evaluation.edges(OUT, 20)) == live
