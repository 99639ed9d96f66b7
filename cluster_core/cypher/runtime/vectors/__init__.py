"""Vectors: the values of one variable or expression for all rows of a batch.

A vector is immutable. The typed ones wrap numpy arrays, and become Python objects only when
:meth:`Vector.values` is called. :class:`Objects` can hold any values, so every operator works on
every vector, and is fast on the typed ones.

- ``flat.py``: the interface, and constants, objects, numbers and dictionary-encoded strings.
- ``entities.py``: nodes and relationships of the column cache.
- ``nested.py``: lists, maps and paths, which consist of other vectors.
- ``texts.py``: strings as bytes and offsets, for the kernels that ``arrow.py`` calls.
- ``temporals.py``: dates, times and durations.
"""

from cluster_core.cypher.runtime.vectors.entities import Entities, Nodes, Relationships
from cluster_core.cypher.runtime.vectors.flat import (
    Coded,
    Numbers,
    Objects,
    Repeated,
    Scalar,
    Strings,
    Vector,
    concatenated,
    integers,
    is_null,
    narrowed,
    scattered,
    truths,
    typed_values,
)
from cluster_core.cypher.runtime.vectors.nested import Lists, Maps, Paths, count_of, is_nested
from cluster_core.cypher.runtime.vectors.temporals import Temporals, temporals_of
from cluster_core.cypher.runtime.vectors.texts import TextBuffer, Texts

__all__ = [
    "Coded",
    "Entities",
    "Lists",
    "Maps",
    "Nodes",
    "Numbers",
    "Objects",
    "Paths",
    "Relationships",
    "Repeated",
    "Scalar",
    "Strings",
    "Temporals",
    "TextBuffer",
    "Texts",
    "Vector",
    "concatenated",
    "count_of",
    "integers",
    "is_nested",
    "is_null",
    "narrowed",
    "scattered",
    "temporals_of",
    "truths",
    "typed_values",
]
