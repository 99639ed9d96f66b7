"""Tests that validating a segment's blocks together gives the verdict on each alone."""

import pytest

from cluster_core.errors import BackupDamaged
from cluster_core.graph.model.blocks import first_edge_block, first_node_block
from cluster_core.jobs.archive.block_check import validated_ends
from cluster_core.jobs.archive.rows import content_of
from tests.cluster_core.jobs.archive.examples import created

PROPERTIES = {"a": "é", "b": 0.0, "c": True, "d": 1 << 62}
BLOCKS = {
    "node": first_node_block(["A", "B"], PROPERTIES, bytes(16)),
    "edge": first_edge_block("R", b"s" * 32, b"t" * 32, PROPERTIES, bytes(16)),
    "misleading label": first_node_block(["Ajproperties"], {"a": [1]}, bytes(16)),
}


@pytest.mark.parametrize("block", BLOCKS.values(), ids=BLOCKS)
def test_an_altered_block_after_a_valid_one_gets_its_own_verdict(block):
    altered = [block, block + b"\0"]
    for at, byte in enumerate(block):
        others = (0, byte ^ 1, byte ^ 3, byte ^ 0x20, byte ^ 0x80)
        altered += [block[:at], *(block[:at] + bytes((new,)) + block[at + 1 :] for new in others)]
    for other in altered:
        rows = [created(block, 1), created(other, 1)]
        try:
            ends = content_of(rows[1]).ends
        except BackupDamaged as error:
            with pytest.raises(BackupDamaged, match=error.detail):
                validated_ends(rows)
        else:
            assert validated_ends(rows)[1] == (ends.source + ends.target if ends else b"")


@pytest.mark.parametrize("kind", ["node", "edge"])
def test_a_simple_first_block_takes_the_fast_path(kind, monkeypatch):
    monkeypatch.delattr("cluster_core.jobs.archive.rows.decode_block")
    assert content_of(created(BLOCKS[kind], 1)).properties == PROPERTIES
