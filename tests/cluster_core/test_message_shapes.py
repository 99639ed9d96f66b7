"""Tests that the decoders reject peer messages with impossible values."""

from typing import Any

import msgspec
import pytest

from cluster_core.common.hlc import TIMESTAMP_MAX
from cluster_core.coordinator.changefeed.feed import read_piece, read_portion
from cluster_core.graph.requests.operations import DeleteNode
from cluster_core.raft.messages import Append, Heartbeat
from cluster_core.scan.tasks import ExpandTask, LoadTask
from cluster_core.storage import MemoryEngine
from cluster_core.topology.membership.bootstrap import InitialCluster
from cluster_core.txn.items import TransactionItem
from cluster_core.txn.records import DecideRequest, PrepareItem

DIGEST = bytes(32)
MEMBER = ("node1", "its store", "a:1")


@pytest.mark.parametrize(
    ("kind", "fields"),
    [
        pytest.param(Append, (1, 1, 2, 3, 5, 3, 0, [(3, 7)]), id="a gap before the entries"),
        pytest.param(Append, (1, 1, 2, 3, 5, 3, 0, [(3, 6), (3, 8)]), id="a gap between them"),
        pytest.param(Append, (1, 1, 2, 3, 5, 3, 0, [(4, 6)]), id="an entry of a later term"),
        pytest.param(Append, (1, 1, 2, 3, 5, 3, 0, [(2, 6)]), id="an entry of an earlier term"),
        pytest.param(Heartbeat, (1, 1, 2, 3, -1), id="a negative index"),
        pytest.param(
            InitialCluster, ("c", [MEMBER], 1, 3, [([0], 1)]), id="a partition without a group"
        ),
        pytest.param(
            InitialCluster, ("c", [MEMBER], 0, 3, [([1], 1)]), id="a replica at no member"
        ),
        pytest.param(
            InitialCluster, ("c", [MEMBER], 0, 3, [([0], 2)]), id="more votes than replicas"
        ),
        pytest.param(DecideRequest, (1 << 16, b"", 1), id="a group that no key can hold"),
        pytest.param(PrepareItem, (b"", 1, 1, 1, []), id="a transaction of nothing"),
        pytest.param(TransactionItem, (1, []), id="a transaction without operations"),
        pytest.param(LoadTask, ([1], [DIGEST] * 2), id="an entity without a partition"),
        pytest.param(ExpandTask, ([1], [], True, True, None, 9), id="a partition for nothing"),
        pytest.param(DeleteNode, (DIGEST[1:], True), id="a digest that is too short"),
        pytest.param(LoadTask, ([1], [DIGEST + b"!"]), id="a digest that is too long"),
    ],
)
def test_a_malformed_message_fails_to_decode(kind: Any, fields: tuple[Any, ...]) -> None:
    tag = kind.__struct_config__.tag
    data = msgspec.msgpack.encode(fields if tag is None else (tag, *fields))
    with pytest.raises(msgspec.ValidationError):
        msgspec.msgpack.decode(data, type=kind)


def test_the_feed_can_be_read_up_to_the_maximum_timestamp() -> None:
    engine = MemoryEngine()
    assert read_portion(engine, 1, TIMESTAMP_MAX - 1, TIMESTAMP_MAX, 9).reached == TIMESTAMP_MAX
    assert read_piece(engine, 1, TIMESTAMP_MAX, b"", 9) == []
