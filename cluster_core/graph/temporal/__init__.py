"""Dates, times and durations: the six temporal types of openCypher (CIP2015-08-06)."""

from cluster_core.graph.temporal.types import (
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
]
