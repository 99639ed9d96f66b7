"""Vector similarity functions. They give the same scores as a vector index."""

from typing import Final

from cluster_core.columns.primitives.similarity import SIMILARITIES, Similarity
from cluster_core.cypher.errors import argument_error
from cluster_core.cypher.functions.signatures import Function, Meter
from cluster_core.cypher.values import Datum, Kind
from cluster_core.graph.model.vectors import VectorValue

__all__ = ["BY_FUNCTION", "TABLE"]

BY_FUNCTION: Final = {f"vector.similarity.{name}": it for name, it in SIMILARITIES.items()}

_CALL_WORK: Final = 20
_Numbers = list[Datum] | VectorValue


def _function(name: str, similarity: Similarity) -> Function:
    def score(meter: Meter, one: _Numbers, other: _Numbers) -> float:
        meter.charge(_CALL_WORK)
        first, second = similarity.vector_of(one), similarity.vector_of(other)
        if first is None or second is None:
            message = f"each argument of {name}() must be {similarity.requirement}"
            raise argument_error(message).about("function argument")
        if len(one) != len(other):
            message = f"{name}() needs vectors of equal length, not {len(one)} and {len(other)}"
            raise argument_error(message).about("function argument")
        return float(similarity.scores(first[None], second)[0])

    return Function(
        name,
        (Kind.LIST | Kind.VECTOR,) * 2,
        Kind.FLOAT,
        body=score,
        is_metered=True,
        argument_names=("a", "b"),
    )


TABLE: Final = tuple(_function(name, similarity) for name, similarity in BY_FUNCTION.items())
