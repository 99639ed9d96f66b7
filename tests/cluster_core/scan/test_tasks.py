"""Tests that malformed tasks from a peer fail to decode."""

import msgspec
import pytest

from cluster_core.graph.model.records import EDGE
from cluster_core.scan.host import ReadPoint
from cluster_core.scan.tasks import Budget, CountTask, TaskRequest, decode_request, encode_request


def request(kind: int) -> bytes:
    task = CountTask([0], kind, [], b"", None, 10)
    return encode_request(TaskRequest(task, ReadPoint(1), Budget(10, 10), 100))


def test_an_unknown_entity_kind_fails_to_decode() -> None:
    assert isinstance(decode_request(request(EDGE)).task, CountTask)
    with pytest.raises(msgspec.ValidationError):
        decode_request(request(7))
