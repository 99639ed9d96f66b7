"""Registry of built-in functions and aggregates, by lower-case name (``duration.between``).

To add a function, add a row to the ``TABLE`` of its module and list it in
``docs/use/cypher-functions.md``.
"""

from typing import Final

from cluster_core.cypher.functions import (
    aggregates,
    apoc,
    conversions,
    elements,
    gds,
    lists,
    load_csv,
    namespaces,
    numbers,
    points,
    similarity,
    strings,
    times,
    uuids,
    vectors,
)
from cluster_core.cypher.functions.aliases import ALIASES, aliased
from cluster_core.cypher.functions.signatures import (
    Accumulator,
    Aggregate,
    Function,
    FunctionContext,
    Signature,
)

__all__ = [
    "AGGREGATES",
    "ALIASES",
    "FUNCTIONS",
    "Accumulator",
    "Aggregate",
    "Function",
    "FunctionContext",
    "Signature",
]

FUNCTIONS: Final[dict[str, Function]] = {
    function.name.lower(): function
    for subject in (conversions, elements, lists, load_csv, numbers, points, strings, times)
    for function in subject.TABLE
}
FUNCTIONS.update((it.name.lower(), it) for it in (*similarity.TABLE, *apoc.TABLE, *gds.TABLE))
FUNCTIONS.update((it.name.lower(), it) for it in (*namespaces.TABLE, *uuids.TABLE, *vectors.TABLE))
FUNCTIONS.update(aliased(FUNCTIONS))
AGGREGATES: Final[dict[str, Aggregate]] = {each.name.lower(): each for each in aggregates.TABLE}
AGGREGATES.update(aliased(AGGREGATES))
