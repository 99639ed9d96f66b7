"""Fast path of the batch parser, for long batches that only create edges between CIDs.

Imports send these. The operations are decoded without pydantic models. This parser reports no
errors: it leaves every other batch to ``batch.py``.
"""

from typing import Any, Final, Literal

import msgspec

from cluster_core.common.config import LimitConfig
from cluster_core.common.scheduling.time_slice import TimeSlice
from cluster_core.graph.model.cid import parse_cid
from cluster_core.graph.requests.operations import BatchOperation, CreateEdge
from kotoba_server.gateway.parsing.batch import SHORT_BYTES, parse_in_runs
from kotoba_server.gateway.parsing.json_checks import refuse_repeated_keys
from kotoba_server.gateway.schemas.values import properties_of

__all__ = ["read_edge_batch"]


class _Edge(msgspec.Struct, forbid_unknown_fields=True, gc=False):
    op: Literal["create_edge"]
    label: str
    source_cid: str
    target_cid: str
    properties: dict[str, Any] | msgspec.UnsetType = msgspec.UNSET


class _Run(msgspec.Struct, forbid_unknown_fields=True):
    operations: list[_Edge]


_REQUIRED_FIELDS: Final = 4
_decode_run: Final = msgspec.json.Decoder(_Run).decode


async def read_edge_batch(
    body: bytes, limits: LimitConfig, bytes_max: int, time_slice: TimeSlice
) -> list[BatchOperation] | None:
    """Parse ``{"operations": […]}``, or return None unless it is a long batch of valid edges."""
    if len(body) <= SHORT_BYTES:
        return None

    def parse_run(text: bytes) -> list[BatchOperation] | None:
        try:
            return _read_run(text, limits.entity_items_max)
        except msgspec.DecodeError, ValueError, RecursionError:
            return None

    return await parse_in_runs(body, parse_run, limits.batch_operations_max, bytes_max, time_slice)


def _read_run(text: bytes, items_max: int) -> list[BatchOperation]:
    edges = _decode_run(text).operations
    key_count = 1 + _REQUIRED_FIELDS * len(edges)
    operations = []
    no_refs: dict[str, str] = {}
    for edge in edges:
        if edge.properties is msgspec.UNSET:
            properties = {}
        else:
            key_count += 1 + len(edge.properties)
            properties = properties_of(edge.properties, "properties", items_max)
        source, target = parse_cid(edge.source_cid), parse_cid(edge.target_cid)
        creation = CreateEdge(edge.label, source, target, properties)
        operations.append(BatchOperation(creation, None, no_refs))
    refuse_repeated_keys(text, key_count)
    return operations
