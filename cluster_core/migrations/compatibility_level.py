"""Reports the loss of a compatibility level, once for each store.

Up to 0.9.0, a cluster that began before 0.5.0 could keep the behaviour of its first release: it
refused ``CREATE DATABASE``, or reported the edition ``community``. Some programs choose their
database by that. The stored level is left as it is, because a server of 0.9.0 may still read it.
"""

import logging
from typing import Final

from cluster_core.catalog.servers.identity import Identity
from cluster_core.common.ports import RAFT, Engine
from cluster_core.storage import keys
from cluster_core.topology.membership.members import MemberList

__all__ = ["LEVEL_LOST", "report_loss"]

log = logging.getLogger("kotoba.migration")

LEVEL_LOST: Final = (
    "the compatibility level of this data no longer applies: Cypher may now create databases, and "
    "the edition is enterprise. Programs that then choose another database would find it empty. "
    "Point them at their data: set NEO4J_DATABASE=neo4j for LightRAG, and database_name: neo4j "
    "for BioCypher"
)

_REPORTED: Final = keys.NODE_SCOPE + b"level-reported"
_LOWER_LEVELS: Final = (3, 4)
_RECORDED_FROM: Final = 10
"""A cluster below this version recorded no level, and had one of the lower ones."""


def report_loss(engine: Engine) -> None:
    found = Identity.find(engine)
    known = found[1].known if found else None
    if known and _had_level(known.members) and engine.get(RAFT, _REPORTED) is None:
        log.warning(LEVEL_LOST)
        batch = engine.batch()
        batch.put(RAFT, _REPORTED, b"1")
        engine.write(batch)


def _had_level(members: MemberList) -> bool:
    return members.retired_level in _LOWER_LEVELS or members.cluster_version < _RECORDED_FROM
