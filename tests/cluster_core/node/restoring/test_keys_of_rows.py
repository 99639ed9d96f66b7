"""From rows to entries of logs: the short ways lead where the long ones do."""

from __future__ import annotations

import asyncio
from contextlib import suppress

import pytest

from cluster_core.config import LimitConfig
from cluster_core.errors import BackupDamaged, Conflict
from cluster_core.graph.blocks import first_edge_block
from cluster_core.graph.derived import Pair, edge_keys
from cluster_core.node.restoring import gathering, pages, partitions
from cluster_core.node.restoring.gathering import Gathering
from cluster_core.storage import keys
from cluster_core.types import GroupId, group_of, partition_of
from tests.cluster_core.archive.examples import created, vertex

ADA, BOB = vertex("Ada", 1).entity, vertex("Bob", 1).entity


@pytest.mark.parametrize("label", ["K", "KNOWS", "é" * 12, "L" * 256])
def test_both_keys_of_an_edge_are_those_of_each_end(label: str) -> None:
    near, far = (group_of(partition_of(end, 7)) for end in (ADA, BOB))
    edge = bytes(range(32))
    assert edge_keys(edge, label, ADA, BOB, 7) == (
        keys.out_edge(near, ADA, label, BOB, edge),
        keys.in_edge(far, BOB, label, ADA, edge),
    )


def test_an_edge_has_the_same_keys_or_is_refused_whichever_way_it_is_read(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    block = first_edge_block("A", ADA, BOB, {"a": 1, "b": "x", "cc": 0.5, "d": True}, bytes(16))
    places = range(len(block))
    blocks = [block, block + b"\0", *(block[:at] for at in places)]
    blocks.append(first_edge_block("A", ADA, BOB, {"n" * 257: 1}, bytes(16)))
    blocks += [
        block[:at] + bytes([block[at] ^ bits]) + block[at + 1 :]
        for at in places
        for bits in (0x01, 0x20, 0x41, 0x80)
    ]

    def read(block: bytes) -> list[Pair] | None:
        with suppress(BackupDamaged):
            return pages.pairs_of(created(block, 5), 7, LimitConfig())
        return None

    quickly = list(map(read, blocks))
    monkeypatch.setattr(pages, "usual_edge", lambda *_: None)
    assert list(map(read, blocks)) == quickly
    assert quickly[0] is not None


def test_pieces_are_small_and_have_all_pairs() -> None:
    sizes = [10, 1 << 20, *[1_000] * 500]
    pairs = [(keys.entity(1 + n % 2, n.to_bytes(8)), bytes(size)) for n, size in enumerate(sizes)]
    found: list[Pair] = []
    for piece in partitions._pieces(1, pairs):
        partitions._require_own(piece)
        assert len(piece.puts) == 2 or sum(map(len, piece.puts)) <= partitions.PIECE_BYTES
        found += zip(piece.puts[::2], piece.puts[1::2], strict=True)
    assert sorted(found) == sorted(pairs)


def test_what_waits_is_gathered_by_turn_and_sorted_and_shares_its_fate() -> None:
    loaded: list[tuple[int, list[bytes]]] = []
    large = bytes(gathering.ENTRY_BYTES)

    async def load(group: GroupId, turn: int, puts: list[bytes]) -> None:
        loaded.append((turn, puts))
        if turn == 1:
            raise Conflict("this restore is over")

    async def bring() -> list[BaseException | None]:
        add = Gathering(load).add
        brought = [(1, b"x", b""), (2, b"b", b""), (1, b"y", b""), (2, b"a", large), (2, b"c", b"")]
        adding = (add(1, turn, [key, value]) for turn, key, value in brought)
        return await asyncio.gather(*adding, return_exceptions=True)

    assert [bool(error) for error in asyncio.run(bring())] == [True, False, True, False, False]
    assert loaded == [(1, [b"x", b"", b"y", b""]), (2, [b"a", large, b"b", b""]), (2, [b"c", b""])]
