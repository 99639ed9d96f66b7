"""From rows to entries of logs: the short ways lead where the long ones do."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from itertools import starmap
from types import SimpleNamespace
from typing import Any

import pytest

from cluster_core.config import LimitConfig
from cluster_core.errors import Conflict
from cluster_core.graph.blocks import (
    encode_each,
    encode_label,
    encode_labels,
    first_edge_block,
    first_node_block,
)
from cluster_core.graph.records import edge_form, vertex_form
from cluster_core.graph.values import are_all_simple, are_simple
from cluster_core.node.restoring import checking, gathering, partitions
from cluster_core.node.restoring.checking import Checking
from cluster_core.node.restoring.gathering import LINGER_S, PAGES_GATHERED, Gathering
from cluster_core.node.restoring.job import Tally
from cluster_core.node.restoring.pages import pairs_of
from cluster_core.node.restoring.runs import decode_run, packed
from cluster_core.node.restoring.usual import Packing
from cluster_core.storage import keys
from cluster_core.types import GroupId
from tests.cluster_core.archive.examples import created, vertex
from tests.simulation.harness.world import World, play

ADA, BOB = vertex("Ada", 1).entity, vertex("Bob", 1).entity
SIMPLE: dict[str, Any] = {"a": 1, "b": "x", "cc": 0.5, "d": True}
LIMITS = LimitConfig()

USUAL = [
    first_edge_block("A", ADA, BOB, SIMPLE, bytes(16)),
    first_node_block(["A", "B"], SIMPLE, bytes(16)),
    first_node_block([], {}, bytes(16)),
    first_node_block(["A"], {"text": "x" * 900}, bytes(16)),
    *(first_edge_block(label, BOB, ADA, {}, bytes(16)) for label in ("é" * 12, "100%b", "L" * 250)),
]
UNUSUAL = [
    first_edge_block("A", ADA, BOB, {"n" * 257: 1}, bytes(16)),
    first_edge_block("L" * 257, ADA, BOB, {}, bytes(16)),
    first_edge_block("A", ADA, BOB, {"list": [1]}, bytes(16)),
    first_node_block(["A"], {"é" * 129: 1}, bytes(16)),
    first_node_block(["jproperties"], {}, bytes(16)),
    *(first_node_block(["A"], {name: "x" * 300}, bytes(16)) for name in ("", "a\0b")),
    first_node_block([chr(letter) for letter in range(1, 102)], {}, bytes(16)),
]


def damaged(block: bytes) -> Iterator[bytes]:
    yield block + b"\0"
    for at in range(len(block)):
        yield block[:at]
        for bits in (0x01, 0x20, 0x41, 0x80):
            yield block[:at] + bytes([block[at] ^ bits]) + block[at + 1 :]


def test_what_goes_the_short_way_has_the_keys_that_the_long_one_gives_it() -> None:
    for block in (*USUAL, *UNUSUAL, *damaged(USUAL[0]), *damaged(USUAL[1])):
        row, packing = created(block, 5), Packing(7, LIMITS)
        if packing.add([row]):
            assert block not in USUAL
            assert not packing.pairs
        else:
            assert block not in UNUSUAL
            assert packing.pairs == list(starmap(packed, pairs_of(row, 7, LIMITS)))


@pytest.mark.parametrize("indexes", [{}, {"A": (("a", 1),)}])
def test_records_count_the_same_either_way(indexes: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    records = [pairs_of(created(block, 5), 1, LIMITS)[0] for block in (*USUAL, *UNUSUAL[2:5:2])]
    stand_in: Any = SimpleNamespace(_partitions=SimpleNamespace(count=1))
    evaluation: Any = SimpleNamespace(group=1, indexes=indexes, unique_indexes={})

    def count() -> tuple[Tally, list[bytes]]:
        pairs: list[bytes] = []
        return Checking._of_records(stand_in, evaluation, records, 9, pairs), sorted(pairs)

    quickly = count()
    monkeypatch.setattr(checking, "count_usual", lambda group, all_, *_: (Tally(), all_))
    assert count() == quickly
    assert (quickly[0].vertices, quickly[0].edges) == (4, 5)


def test_a_vertex_counts_as_there_only_if_it_was_passed() -> None:
    ids = [number.to_bytes(8) for number in (0, 5, 7, 1 << 63, (1 << 64) - 1)]
    passed = checking._Vertices(SimpleNamespace(), 1)  # type: ignore[arg-type]
    assert ids[0] not in passed
    for step in (ids[:2], [], ids[:2], ids[3:4], ids[1:4]):  # again, and too late
        passed.add(step)
    assert [one in passed for one in ids] == [True, True, False, True, False]


def test_the_blocks_of_a_first_load_are_those_that_operations_make() -> None:
    nonce = b"%b" * 8
    plain: list[dict[str, Any]] = [{}, {"b": "%", "aa": -1, "c": True}]
    for properties in (plain, [*plain, SIMPLE, {"zero": -0.0}]):
        for one, encoded in zip(properties, encode_each(properties), strict=True):
            edge = edge_form(encode_label("100%b")) % (nonce, ADA, BOB, encoded)
            assert edge == first_edge_block("100%b", ADA, BOB, one, nonce)
            node = vertex_form(encode_labels(["B", "%s", "B"])) % (nonce, encoded)
            assert node == first_node_block(["%s", "B"], one, nonce)


@pytest.mark.parametrize(
    "value", ["x", "José", "\ud800", 1 << 63, 0.5, float("nan"), None, [1], b""]
)
def test_properties_are_simple_together_if_each_is(value: Any) -> None:
    assert are_all_simple([SIMPLE, {}, {"v": value}]) == are_simple({"v": value})


def test_pieces_are_small_and_have_all_pairs() -> None:
    sizes = [10, 1 << 20, *[1_000] * 500]
    pairs = [packed(keys.entity(1 + n % 2, n.to_bytes(8)), bytes(s)) for n, s in enumerate(sizes)]
    pairs.append(packed(keys.unique(1, b"key"), ADA))
    found: list[bytes] = []
    for piece in partitions.pieces_of(pairs, 1, lingers=False):
        run = decode_run(piece.run)
        assert len(run) == 1 or sum(map(len, run)) <= partitions.PIECE_BYTES
        assert {pair[:2] for pair in run} == {keys.group_prefix(piece.group)}
        assert piece.is_contested == (run == pairs[-1:])
        found += run
    assert sorted(found) == sorted(pairs)


async def test_what_waits_is_gathered_by_turn_and_shares_its_fate() -> None:
    loaded: list[tuple[int, list[bytes]]] = []
    large = bytes(gathering.ENTRY_BYTES)

    async def load(group: GroupId, turn: int, runs: list[bytes]) -> None:
        loaded.append((turn, runs))
        if turn == 1:
            raise Conflict("this restore is over")

    add = Gathering(load).add
    brought = [(1, b"x"), (2, b"b"), (1, b"y"), (2, large), (2, b"c")]
    adding = (add(1, turn, run, lingers=False) for turn, run in brought)
    errors = await asyncio.gather(*adding, return_exceptions=True)
    assert [bool(error) for error in errors] == [True, False, True, False, False]
    assert loaded == [(1, [b"x", b"y"]), (2, [b"b", large]), (2, [b"c"])]


def test_pages_wait_for_each_other_as_long_as_they_keep_coming() -> None:
    loaded: list[int] = []

    async def load(group: GroupId, turn: int, runs: list[bytes]) -> None:
        loaded.append(len(runs))

    async def bring(_: World) -> None:
        add, adding = Gathering(load).add, []
        for pause_s in (*[LINGER_S / 2] * (PAGES_GATHERED + 1), 2 * LINGER_S, 0):
            adding.append(asyncio.ensure_future(add(1, 1, b"run", lingers=True)))
            await asyncio.sleep(pause_s)
        await asyncio.gather(*adding)

    play(0, bring, nodes=1)
    assert loaded == [PAGES_GATHERED, 2, 1]
