"""Translates Memgraph's listings of indexes and constraints into the columns of Neo4j's."""

from collections.abc import Mapping
from typing import Any, Final

from kotoba_server.importer.bolt_source.connection import Listing

__all__ = ["in_neo4j_columns"]

_TYPES: Final = {
    "label+property": "RANGE",
    "edge-type+property": "RANGE",
    "point": "POINT",
    "unique": "UNIQUENESS",
    "exists": "PROPERTY_EXISTENCE",
    "data_type": "PROPERTY_TYPE",
}
_UNNEEDED: Final = ("label", "edge-type")
"""The target finds labels and types without a declared index."""
_PROPERTY_TYPES: Final = {
    "BOOL": "BOOLEAN",
    "LOCALTIME": "LOCAL TIME",
    "LOCALDATETIME": "LOCAL DATETIME",
    "ZONEDDATETIME": "ZONED DATETIME",
}


def in_neo4j_columns(rows: Listing | None) -> Listing:
    """Translate the rows of Memgraph, and keep those of other sources."""
    kinds = ((row, row.get("index type") or row.get("constraint type")) for row in rows or ())
    return [_translated(row, kind) if kind else row for row, kind in kinds if kind not in _UNNEEDED]


def _translated(row: Mapping[str, Any], kind: str) -> dict[str, Any]:
    """Memgraph lists no names, so a definition is named after what it covers."""
    listed = row.get("properties") or row.get("property") or []
    properties = listed if isinstance(listed, list) else [listed]
    data_type = str(row.get("data_type"))
    return {
        "name": f"{kind} {row.get('label') or ''}({', '.join(map(str, properties))})",
        "type": _TYPES.get(kind, kind),
        "entityType": "RELATIONSHIP" if kind.startswith("edge") else "NODE",
        "labelsOrTypes": [row["label"]] if row.get("label") else None,
        "properties": properties,
        "propertyType": _PROPERTY_TYPES.get(data_type.replace(" ", ""), data_type),
    }
