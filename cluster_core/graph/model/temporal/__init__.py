"""Temporal values: the six date, time and duration types of openCypher (CIP2015-08-06)."""

from cluster_core.graph.model.temporal.parsing import from_stored_text, from_text
from cluster_core.graph.model.temporal.types import (
    TEMPORAL_TYPES,
    Date,
    DateTime,
    Duration,
    Instant,
    LocalDateTime,
    LocalTime,
    Temporal,
    Time,
)
from cluster_core.graph.model.temporal.zones import placed, zoned

__all__ = [
    "TEMPORAL_TYPES",
    "Date",
    "DateTime",
    "Duration",
    "Instant",
    "LocalDateTime",
    "LocalTime",
    "Temporal",
    "Time",
    "from_stored_text",
    "from_text",
    "placed",
    "zoned",
]
