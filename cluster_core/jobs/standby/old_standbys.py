"""Standbys before cluster version 9, which would silently omit every database but ``neo4j``.

A primary serves such a standby only while it has no other database, and creates none while one
follows. Every standby has a pin, and counts as old until the catalog records that it is not.
"""

from collections.abc import Callable
from typing import Final

import msgspec

from cluster_core.catalog.databases import Databases
from cluster_core.catalog.meta_group import MetaGroup
from cluster_core.common.reports.status import STANDBY_PIN_PREFIX
from cluster_core.common.types import NodeId
from cluster_core.common.versioning.versions import DATABASES
from cluster_core.errors import InvalidRequest
from cluster_core.jobs.backup.pins import Pins
from cluster_core.jobs.standby.protocol import StandbyRequest
from cluster_core.replication.evaluation import Evaluation
from cluster_core.replication.messaging.methods import EMPTY, Method

__all__ = ["OldStandbys"]

_CURRENT: Final = b"current-standbys"
"""The name of the state that lists the pins of the standbys that follow all databases."""

_RECORD: Final = Method("follow.current", str, EMPTY)

_decode: Final = msgspec.msgpack.Decoder(list[str]).decode


class OldStandbys:
    """Keeps old standbys and other databases apart."""

    def __init__(
        self, meta: MetaGroup, catalog: Databases, pins: Pins, cluster_version: Callable[[], int]
    ) -> None:
        self._meta = meta
        self._catalog = catalog
        self._pins = pins
        self._cluster_version = cluster_version
        catalog.creation_guards.append(self._require_none)
        meta.serve(_RECORD, self._serve_record)

    async def admit(self, asked: StandbyRequest, pin: str, deadline: float) -> None:
        """Refuse an old standby if it must be, or record that this one is not old."""
        self.require_fit(asked)
        if min(asked.cluster_version, self._cluster_version()) >= DATABASES and pin not in _pins_in(
            self._meta.state(_CURRENT)
        ):
            await self._meta.ask(_RECORD, pin, deadline)

    def require_fit(self, asked: StandbyRequest) -> None:
        if asked.cluster_version < DATABASES and len(self._catalog.list()) > 1:
            raise InvalidRequest(
                "the primary has several databases, and the standby would copy only one: upgrade "
                f"all its servers, so that it reaches cluster version {DATABASES}"
            )

    def _require_none(self, _name: str, evaluation: Evaluation) -> None:
        current = _pins_in(evaluation.plain(self._meta.key(_CURRENT)))
        for pin in self._pins.newest(evaluation).pins:
            if pin.startswith(STANDBY_PIN_PREFIX) and pin not in current:
                raise InvalidRequest(
                    "a standby of an older release would not copy a second database: upgrade it "
                    f"first, or remove the pin {pin} if it no longer follows"
                )

    async def _serve_record(self, peer: NodeId, pin: str) -> None:
        replica, evaluation = self._meta.leading()
        key, pinned = self._meta.key(_CURRENT), self._pins.newest(evaluation).pins
        current = {pin, *filter(pinned.__contains__, _pins_in(evaluation.plain(key)))}
        draft = self._meta.draft(replica)
        draft.put(key, msgspec.msgpack.encode(sorted(current)))
        await self._meta.propose(replica, draft)


def _pins_in(value: bytes | None) -> list[str]:
    return [] if value is None else _decode(value)
