"""Value structures of Bolt 4.4, as differences from those in :mod:`kotoba_server.bolt.values`.

Nodes and relationships have no element ids. A zoned datetime counts its seconds in local time,
unless the client asked for the ``utc`` patch, which brings the structures of Bolt 5.
"""

from __future__ import annotations

from typing import Final

from cluster_core.cypher.errors import argument_error
from cluster_core.cypher.values import Datum
from cluster_core.graph.model.temporal import DateTime, placed
from cluster_core.graph.model.temporal.types import DAY_NS, SECOND_NS
from kotoba_server.bolt.packstream import Structure
from kotoba_server.bolt.values import revive, structure_of

__all__ = ["legacy_revive", "legacy_structure_of", "patched_structure_of"]

_FIELDS: Final = {ord("N"): 3, ord("R"): 5, ord("r"): 3}
"""The number of fields before the element ids."""
_PATH: Final = ord("P")
_WITH_OFFSET, _WITH_ZONE = ord("F"), ord("f")
_DATETIME_FIELDS: Final = {_WITH_OFFSET: (int, int, int), _WITH_ZONE: (int, int, str)}


def patched_structure_of(value: Datum) -> object:
    """Convert a value for a client that has the ``utc`` patch."""
    found = structure_of(value)
    if not isinstance(found, Structure):
        return found
    if found.tag == _PATH:
        nodes, relationships, walk = found.fields
        return Structure(_PATH, (nodes, list(map(_without_element_ids, relationships)), walk))
    return _without_element_ids(found)


def _without_element_ids(structure: Structure) -> Structure:
    return Structure(structure.tag, structure.fields[: _FIELDS.get(structure.tag)])


def legacy_structure_of(value: Datum) -> object:
    """Convert a value for a client without the ``utc`` patch."""
    if not isinstance(value, DateTime):
        return patched_structure_of(value)
    local = divmod(value.days * DAY_NS + value.nanos, SECOND_NS)
    tag = _WITH_ZONE if value.zone else _WITH_OFFSET
    return Structure(tag, (*local, value.zone or value.offset_s))


def legacy_revive(structure: Structure) -> Datum:
    """Convert a structure from a client without the ``utc`` patch.

    A local time that occurs twice in its zone means the earlier instant.
    """
    if tuple(map(type, structure.fields)) != _DATETIME_FIELDS.get(structure.tag):
        return revive(structure)
    seconds, nanos, zone = structure.fields
    days, nanos = divmod(seconds * SECOND_NS + nanos, DAY_NS)
    try:
        return placed(days, nanos, zone)
    except ValueError as error:
        raise argument_error(str(error)) from None
