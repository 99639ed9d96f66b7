"""Signatures of the constructs that look like function calls, but have a syntax of their own.

The parser implements them. They are here so that ``SHOW FUNCTIONS`` can list them.
"""

from dataclasses import dataclass
from typing import Final

from cluster_core.cypher.functions.signatures import Signature
from cluster_core.cypher.values import Kind

__all__ = ["SPECIAL_FORMS", "SpecialForm"]


@dataclass(frozen=True, kw_only=True)
class SpecialForm(Signature):
    syntax: str
    """The argument list of its signature."""


def _form(name: str, syntax: str, gives: Kind, **takes: Kind) -> SpecialForm:
    return SpecialForm(name, (*takes.values(),), gives, argument_names=(*takes,), syntax=syntax)


_ANY, _LIST, _STRING, _BOOLEAN = Kind.ANY, Kind.LIST, Kind.STRING, Kind.BOOLEAN
_ITERATION: Final = "variable :: VARIABLE IN list :: LIST<ANY>"
_REDUCTION: Final = f"accumulator :: VARIABLE = initial :: ANY, {_ITERATION} | expression :: ANY"

SPECIAL_FORMS: Final = (
    *(
        _form(name, f"{_ITERATION} WHERE predicate :: ANY", _BOOLEAN, variable=_ANY, list=_LIST)
        for name in ("all", "any", "none", "single")
    ),
    _form("reduce", _REDUCTION, _ANY, accumulator=_ANY, variable=_LIST),
    _form(
        "allReduce",
        f"{_REDUCTION}, predicate :: ANY",
        _BOOLEAN,
        accumulator=_ANY,
        variable=_LIST,
        predicate=_ANY,
    ),
    _form("exists", "input :: ANY", _BOOLEAN, input=_ANY),
    _form(
        "property_exists",
        "element :: NODE | RELATIONSHIP, key :: NAME",
        _BOOLEAN,
        element=Kind.ELEMENT,
        key=_ANY,
    ),
    _form(
        "normalize",
        "input :: STRING, normalForm = NFC :: [NFC, NFD, NFKC, NFKD]",
        _STRING,
        input=_STRING,
        normalForm=_ANY,
    ),
    _form(
        "vector",
        "vectorValue :: STRING | LIST<INTEGER | FLOAT>, dimension :: INTEGER, "
        "coordinateType :: [INTEGER64, INTEGER32, INTEGER16, INTEGER8, FLOAT64, FLOAT32]",
        Kind.VECTOR,
        vectorValue=_STRING | _LIST,
        dimension=Kind.INTEGER,
        coordinateType=_ANY,
    ),
    _form(
        "vector_distance",
        "vector1 :: VECTOR, vector2 :: VECTOR, "
        "vectorDistanceMetric :: [EUCLIDEAN, EUCLIDEAN_SQUARED, MANHATTAN, COSINE, DOT, HAMMING]",
        Kind.FLOAT,
        vector1=Kind.VECTOR,
        vector2=Kind.VECTOR,
        vectorDistanceMetric=_ANY,
    ),
    _form(
        "vector_norm",
        "vector :: VECTOR, vectorDistanceMetric :: [EUCLIDEAN, MANHATTAN]",
        Kind.FLOAT,
        vector=Kind.VECTOR,
        vectorDistanceMetric=_ANY,
    ),
    _form(
        "trim",
        "[[LEADING | TRAILING | BOTH] [trimCharacterString :: STRING] FROM] input :: STRING",
        _STRING,
        trimSpecification=_ANY,
        trimCharacterString=_STRING,
        input=_STRING,
    ),
)
