"""Tests that a bundle locks, writes and refuses exactly what its parts would one by one."""

import random

import pytest

from cluster_core.common.config import LimitConfig
from cluster_core.errors import KotobaError
from cluster_core.graph.evaluation.evaluate import evaluate
from cluster_core.graph.evaluation.evaluate_bundle import evaluate_independent, locks_of_bundle
from cluster_core.graph.evaluation.evaluate_transaction import Evaluated, locks_of_parts
from cluster_core.graph.evaluation.parts import PutEdge, PutEdgeIn, PutVertex, guards_of
from cluster_core.graph.model.blocks import digest_of, first_edge_block, first_node_block
from cluster_core.replication.evaluation import Evaluation
from cluster_core.storage import MemoryEngine, keys


@pytest.mark.parametrize("seed", range(5))
def test_a_bundle_equals_its_parts(seed: int) -> None:
    chance, view = random.Random(seed), Evaluation(MemoryEngine(), 1, [])
    draft = view.begin(1)

    def stored(part):
        for key, value in evaluate(part, view).writes:
            draft.write(key, value, 10)
        return part

    def edge(source, target, *, only=False):
        block = first_edge_block("L", source, target, {"n": 1}, chance.randbytes(16))
        return PutEdge(digest_of(block), "L", source, target, block, only=only)

    blocks = [first_node_block((), {}, chance.randbytes(16)) for _ in range(5)]
    ends = [stored(PutVertex(digest_of(block), (), block)).digest for block in blocks]
    parts = [stored(edge(ends[0], ends[1])), edge(ends[0], ends[1], only=True)]
    draft.write(keys.entity(1, ends[4]), b"", 20)
    ends += [parts[0].digest, ends[0][:8] + bytes(24), bytes(32)]  # an edge, a collision, nothing
    for _ in range(40):
        put = edge(*chance.choices(ends, k=2), only=chance.random() < 0.2)
        parts += [put, PutEdgeIn(put.digest, put.label, put.source, put.target)]

    expected, failed = Evaluated(), []
    for position, part in enumerate(parts):
        try:
            outcome = evaluate(part, view)
        except KotobaError:
            failed.append(position)
        else:
            expected.writes += outcome.writes
            expected.changes += [outcome.change] if outcome.change else []
    assert failed
    assert expected.changes
    assert evaluate_independent(parts, view, LimitConfig()) == (expected, failed)
    strongest = dict(sorted(locks_of_parts(parts) + guards_of(parts, view)))
    assert dict(sorted(locks_of_bundle(parts, view))) == strongest
