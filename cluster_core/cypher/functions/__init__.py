"""The functions of the language, by their names in lower case (``duration.between``)."""

from __future__ import annotations

from typing import Final

from cluster_core.cypher.functions.signatures import (
    Accumulator,
    Aggregate,
    Function,
    Signature,
    World,
)

__all__ = ["AGGREGATES", "FUNCTIONS", "Accumulator", "Aggregate", "Function", "Signature", "World"]

FUNCTIONS: Final[dict[str, Function]] = {}
AGGREGATES: Final[dict[str, Aggregate]] = {}
