"""The commonly used functions of Neo4j's APOC library (``docs/reference/procedures.md``)."""

from typing import Final

from cluster_core.cypher.functions.apoc import (
    collections,
    conversions,
    dates,
    elements,
    hashes,
    maps,
    patterns,
    text,
    validation,
    virtual,
)

__all__ = ["TABLE"]

TABLE: Final = tuple(
    function
    for subject in (
        *(collections, conversions, dates, elements, hashes),
        *(maps, patterns, text, validation, virtual),
    )
    for function in subject.TABLE
)
