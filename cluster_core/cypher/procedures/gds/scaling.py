"""``gds.scaleProperties``: scales node properties, and joins them into one list for each node."""

from collections.abc import Mapping
from typing import Final

import numpy as np

from cluster_core.algorithms.steps import Steps, array_work
from cluster_core.columns.primitives.arrays import Array
from cluster_core.cypher.errors import argument_error
from cluster_core.cypher.procedures.algo.jobs import Algorithm, Input, Job, NodeValues
from cluster_core.cypher.procedures.algo.options import Options
from cluster_core.cypher.procedures.algo.subgraph import Shape
from cluster_core.cypher.procedures.arguments import strings
from cluster_core.cypher.procedures.gds.graph import NAN_ITEM, padding
from cluster_core.cypher.values import Kind

__all__ = ["SCALE_PROPERTIES"]

_ITEM_BYTES: Final = 20
"""A number as it is selected and as it is scaled, and its masks."""
_NODE_BYTES: Final = 48
_STATISTICS_BYTES: Final = 128


def _job(options: Options) -> Job:
    given = options.required("nodeProperties", Kind.STRING | Kind.LIST)
    names = [*dict.fromkeys([given] if type(given) is str else strings(given, "nodeProperties"))]
    if not names:
        raise argument_error("the option `nodeProperties` needs at least one property")
    options.required("scaler", Kind.STRING | Kind.MAP)
    scaler = options.scaler()
    options.used.update(nodeProperties=names, scaler=scaler.name)

    def steps(given: Input) -> Steps[NodeValues]:
        columns = {}
        for name in names:
            columns[name] = _as_lists(name, *given.subgraph.column(name))
            yield array_work(columns[name][0].size)
        width = sum(values.shape[1] for values, _ in columns.values())
        scaled = np.empty((given.graph.nodes, width))
        outputs = iter(scaled.T)
        statistics: dict[str, dict[str, list[float]]] = {name: {} for name in names}
        for name, (values, is_missing) in columns.items():
            for items, gaps in zip(values.T, is_missing.T, strict=True):
                column, found = scaler.scale(np.where(gaps, np.nan, items))
                next(outputs)[:] = np.where(np.isnan(column), NAN_ITEM, column)
                for key, value in found.items():
                    statistics[name].setdefault(key, []).append(value)
                yield array_work(4 * len(column))
        return NodeValues([scaled], lambda: {"scalerStatistics": statistics})

    def column_bytes(nodes: int, shapes: Mapping[str, Shape]) -> int:
        width = sum(shapes.get(name, Shape()).width for name in names)
        return nodes * (_NODE_BYTES + _ITEM_BYTES * width) + _STATISTICS_BYTES * width

    return Job(lambda _: 0, steps, column_bytes=column_bytes)


def _as_lists(name: str, values: Array, is_missing: Array) -> tuple[Array, Array]:
    """Return a property and its mask with a row for each node, cut to the length of its lists."""
    if values.ndim == 1:
        return values[:, None], is_missing[:, None]
    lengths = values.shape[1] - padding(values).sum(axis=1)
    width = lengths.max(initial=0) or values.shape[1]
    if ((lengths > 0) & (lengths < width)).any():
        raise argument_error(f"the lists in the property `{name}` differ in length")
    return values[:, :width], is_missing[:, :width]


SCALE_PROPERTIES: Final = Algorithm(
    "scaleProperties",
    "The scaled properties of each node, as one list.",
    _job,
    ("nodeProperties", "scaler"),
    {"scaledProperty": Kind.LIST},
    {"scalerStatistics": Kind.MAP},
)
