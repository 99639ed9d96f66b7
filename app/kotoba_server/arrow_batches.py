"""Arrow record batches that share one schema, for results that do not fit in memory.

:mod:`kotoba_client.arrow` defines the mapping, and derives a column's type from all its values. To
apply it batch by batch, each column keeps a *sample*: a few values that lead to the same type as
all those seen so far. A batch is converted together with the sample, which is then sliced off.
"""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from itertools import chain, islice
from operator import itemgetter
from types import NoneType
from typing import Any, Final

import msgspec
import pyarrow as pa

from kotoba_client import Edge, Node, Path, Point, Temporal, Vector
from kotoba_client.arrow import STRUCT_FIELDS_MAX, arrow_array

__all__ = ["BatchSchema"]

_NESTED_FIELDS: Final[dict[type, tuple[str, ...]]] = {
    Node: ("labels", "properties"),
    Edge: ("properties",),
    Path: ("nodes", "edges"),
}
"""The fields of graph elements whose Arrow type depends on their content."""
_TEXT: Final = ("", False)
"""A mixed sample. Its column is text, which holds any value."""
_UTC: Final = Temporal("datetime", "1970-01-01T00:00Z")


class BatchSchema:
    """Infers the column types of rows of decoded Cypher values, and converts rows to them."""

    def __init__(self, columns: Sequence[str]) -> None:
        self._columns = list(columns)
        self._samples: list[list[Any]] = [[] for _ in columns]

    def observe(self, rows: Sequence[Sequence[Any]]) -> None:
        """Widen the types so that they hold ``rows``."""
        self._samples = list(map(_sample, self._sampled_columns(rows)))

    def allow_unseen_rows(self) -> None:
        """Widen the types that further rows are likely to change.

        Maps and values of unknown type become text, and zoned datetimes are given in UTC.
        """
        self._samples = list(map(_widened, self._samples))

    def batch(self, rows: Sequence[Sequence[Any]]) -> Any:
        """Return a ``RecordBatch``. Unless ``rows`` were observed, its types may be wider."""
        arrays = [arrow_array(one)[len(one) - len(rows) :] for one in self._sampled_columns(rows)]
        return pa.RecordBatch.from_arrays(arrays, self._columns)

    def columns_as_text(self) -> list[str]:
        """Return the columns that are text although they have other values than strings."""
        return [
            name
            for name, sample in zip(self._columns, self._samples, strict=True)
            if arrow_array(sample).type == pa.string() and set(map(type, sample)) != {str}
        ]

    def _sampled_columns(self, rows: Sequence[Sequence[Any]]) -> Iterator[list[Any]]:
        for index, sample in enumerate(self._samples):
            yield [*sample, *map(itemgetter(index), rows)]


def _sample(values: Sequence[Any]) -> list[Any]:
    """Return a few values that stand for ``values``, also when more are added to both."""
    kinds = set(map(type, values))
    if len(kinds) == 1:
        return _sample_of_kind(kinds.pop(), values)
    if len(kinds - {NoneType}) > 1 and not kinds <= {int, float, NoneType}:
        return list(_TEXT)
    groups = ((kind, [value for value in values if type(value) is kind]) for kind in kinds)
    return [one for kind, group in groups for one in _sample_of_kind(kind, group)]


def _sample_of_kind(kind: type, values: Sequence[Any]) -> list[Any]:
    if kind is int:  # one that no float holds decides the type of a column that also has floats
        return [next((value for value in values if float(value) != value), 0)]
    if kind is list:
        return [_sample(list(chain.from_iterable(values)))]
    if kind is dict:
        return _sample_of_maps(values)
    if kind is Temporal:
        return _sample_of_temporals(values)
    if kind is Point:
        return list({point.z is None: point for point in values}.values())
    if kind is Vector:
        return list({vector.coordinate_type: vector for vector in values}.values())
    if kind in _NESTED_FIELDS:
        fields = [{name: getattr(one, name) for name in _NESTED_FIELDS[kind]} for one in values]
        return [msgspec.structs.replace(values[0], **one) for one in _sample_of_maps(fields)]
    if kind in (str, bytes):
        return [kind()]
    return [] if kind is NoneType else [values[0]]


def _sample_of_maps(maps: Sequence[dict[str, Any]]) -> list[dict[str, Any]]:
    by_key = defaultdict(list)
    for key, value in chain.from_iterable(one.items() for one in maps):
        by_key[key].append(value)
    if len(by_key) > STRUCT_FIELDS_MAX:
        return [dict.fromkeys(islice(by_key, STRUCT_FIELDS_MAX + 1))]
    samples = {key: _sample(values) or [None] for key, values in by_key.items()}
    count = max(map(len, samples.values()), default=1)
    return [{key: one[i % len(one)] for key, one in samples.items()} for i in range(count)]


def _sample_of_temporals(values: Sequence[Temporal]) -> list[Any]:
    """Keep the extremes, which decide the range; one with nanoseconds; and up to two zones."""
    if len({value.kind for value in values}) > 1:
        return list(_TEXT)
    try:
        counts = {value: value.to_nanoseconds() for value in set(values)}
    except ValueError:
        return list(_TEXT)
    finest = max(counts, key=lambda value: counts[value] % 1000)
    zones = {value.text.partition("[")[2]: value for value in counts}
    extremes = (pick(counts, key=counts.__getitem__) for pick in (min, max))
    return list({*extremes, finest, *islice(zones.values(), 2)})


def _widened(sample: Sequence[Any]) -> list[Any]:
    first = next(iter(sample), None)
    if first is None or type(first) is dict:
        return list(_TEXT)
    if type(first) is list:
        return [_widened(first)]
    if type(first) is Temporal and first.kind == "datetime":
        return [*sample, _UTC]
    if type(first) is Point:
        return [Point(0, 0, 0)]
    if type(first) in (Node, Edge):
        labels = {"labels": [""]} if type(first) is Node else {}
        too_many = dict.fromkeys(map(str, range(STRUCT_FIELDS_MAX + 1)))
        return [msgspec.structs.replace(first, properties=too_many, **labels)]
    if type(first) is Path:
        return [Path(_widened(first.nodes), _widened([_EDGE]))]
    return list(sample)


_EDGE: Final = msgspec.convert(dict.fromkeys(Edge.__struct_fields__, "") | {"properties": {}}, Edge)
"""Gives the edges of paths a type, even if the observed paths have none."""
