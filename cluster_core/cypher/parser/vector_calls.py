"""Parser of vector functions whose last argument is a keyword: a coordinate type or a metric."""

from collections.abc import Callable
from functools import partial
from typing import Final

from cluster_core.cypher.parser.expressions import Constant, Expression
from cluster_core.cypher.parser.token_stream import TokenStream
from cluster_core.cypher.parser.types import coordinate_type

__all__ = ["VECTOR_CALLS", "vector_arguments"]

_NORMS: Final = ("EUCLIDEAN", "MANHATTAN")
_DISTANCES: Final = (*_NORMS, "EUCLIDEAN_SQUARED", "COSINE", "DOT", "HAMMING")


def _metric(metrics: tuple[str, ...], parser: TokenStream) -> str:
    if parser.key not in metrics:
        raise parser.unexpected(f"a metric: {', '.join(metrics[:-1])} or {metrics[-1]}")
    return parser.take().key


VECTOR_CALLS: Final[dict[str, tuple[int, Callable[[TokenStream], str]]]] = {
    "vector": (2, coordinate_type),
    "vector_distance": (2, partial(_metric, _DISTANCES)),
    "vector_norm": (1, partial(_metric, _NORMS)),
}
"""For each function, the number of expressions before the keyword, and the keyword's parser."""


def vector_arguments(
    parser: TokenStream, name: str, expression: Callable[[], Expression]
) -> list[Expression]:
    """Parse the arguments and the closing parenthesis. The keyword becomes a string."""
    count, keyword = VECTOR_CALLS[name]
    arguments = []
    for _ in range(count):
        arguments.append(expression())
        parser.expect(",")
    arguments.append(Constant(keyword(parser)))
    parser.expect(")")
    return arguments
