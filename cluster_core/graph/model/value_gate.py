"""Version gate for vectors and UUIDs, which the previous release can neither decode nor store.

The gate is closed until all members, and all standbys, have reached the version that knows them. It
stands where such a value enters a cluster: in operations, queries, parameters, the results of
procedures, the functions that build one, loaded blocks, and the types of constraints. While it is
closed, no server therefore has one to store or to send. Once it is open, no content is searched.
"""

from collections.abc import Callable, Iterable, Mapping
from typing import Final

import msgspec

from cluster_core.common.versioning.versions import V0_10_VECTORS_AND_UUIDS, require_version
from cluster_core.errors import InvalidRequest
from cluster_core.graph.model.blocks import decode_block, may_hold_vector_or_uuid
from cluster_core.graph.model.uuids import UuidValue
from cluster_core.graph.model.vectors import VectorValue

__all__ = ["OPEN_GATE", "ValueGate"]

_FEATURE: Final = "a VECTOR or UUID"
_GATED: Final = frozenset((VectorValue, UuidValue))
_SCALARS: Final = frozenset((str, bytes, int, float, bool, type(None)))


class ValueGate:
    """One server's view of the gate. Each check raises InvalidRequest, which says what to do."""

    def __init__(self, cluster_version: Callable[[], int]) -> None:
        self._cluster_version = cluster_version
        self.outdated_standby: Callable[[], str | None] = lambda: None
        """Returns the pin of a standby that has not reached the version. The pins set it."""

    @property
    def is_open(self) -> bool:
        has_version = self._cluster_version() >= V0_10_VECTORS_AND_UUIDS
        return has_version and self.outdated_standby() is None

    def require_open(self) -> None:
        require_version(self._cluster_version(), V0_10_VECTORS_AND_UUIDS, _FEATURE)
        if (pin := self.outdated_standby()) is not None:
            raise InvalidRequest(
                f"{_FEATURE} needs cluster version {V0_10_VECTORS_AND_UUIDS}, which a standby has "
                f"not reached; upgrade it, or remove its pin {pin} if it is gone"
            )

    def check(self, content: object) -> None:
        """Check for a vector or UUID at any depth of structs, maps, lists and tuples."""
        if not self.is_open and _holds_gated(content):
            self.require_open()

    def check_blocks(self, blocks: Iterable[bytes]) -> None:
        """Check blocks that have passed validation."""
        if not self.is_open:
            for block in filter(may_hold_vector_or_uuid, blocks):
                self.check(decode_block(block))

    def check_type(self, property_type: str) -> None:
        """Check the normalized type of a constraint."""
        if "VECTOR" in property_type or "UUID" in property_type:
            self.require_open()


OPEN_GATE: Final = ValueGate(lambda: V0_10_VECTORS_AND_UUIDS)
"""For work whose values another server has checked, or that never leave the process."""


def _holds_gated(content: object) -> bool:
    """Search each container once, because an embedding program may share them or build a cycle."""
    pending: list[object] = [[content]]
    seen: dict[int, object] = {}
    while pending:
        if id(container := pending.pop()) in seen:
            continue
        seen[id(container)] = container
        if isinstance(container, msgspec.Struct):
            container = msgspec.structs.astuple(container)
        elif isinstance(container, Mapping):
            container = list(container.values())
        if isinstance(container, list | tuple):
            kinds = set(map(type, container))
            if not kinds.isdisjoint(_GATED):
                return True
            if not kinds <= _SCALARS:
                pending += (item for item in container if type(item) not in _SCALARS)
    return False
