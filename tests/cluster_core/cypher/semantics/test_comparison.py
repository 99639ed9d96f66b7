"""Tests that equality, comparability, equivalence and orderability are consistent."""

import itertools
import math

from hypothesis import given
from hypothesis import strategies as st

from cluster_core.cypher.semantics.comparison import (
    Members,
    equal,
    equivalence_key,
    greater,
    is_in,
    less,
    less_or_equal,
    sort_key,
    sort_key_for,
)
from cluster_core.cypher.values import Datum
from tests.cluster_core.cypher.data import EDGES, data


def _agree(one: Datum, other: Datum) -> None:
    same = equivalence_key(one) == equivalence_key(other)
    assert same == (sort_key(one) == sort_key(other))
    assert same or (sort_key(one) < sort_key(other)) != (sort_key(other) < sort_key(one))
    assert equal(one, other) is equal(other, one) is is_in(one, [other])
    assert not equal(one, one) or Members([other]).has(one) is equal(one, other)
    keys = sort_key, sort_key_for([one, other])
    assert len({repr(sorted([one, other], key=key)) for key in keys}) == 1
    assert less(one, other) is greater(other, one)
    assert same or not equal(one, other)
    assert sort_key(one) < sort_key(other) or not less(one, other)


def test_comparisons_agree_on_edge_cases() -> None:
    values = [*EDGES, *([each] for each in EDGES), *({"a": each} for each in EDGES)]
    for one, other in itertools.product(values, repeat=2):
        _agree(one, other)


@given(st.tuples(data, data))
def test_comparisons_agree_on_arbitrary_values(pair: tuple[Datum, Datum]) -> None:
    _agree(*pair)


def test_one_does_not_equal_true() -> None:
    assert equal([1], [True]) is False
    assert is_in(1, [True]) is False
    assert len({equivalence_key(each) for each in (1, 1.0, True, [1], [True])}) == 4


def test_null_follows_three_valued_logic() -> None:
    assert equal([1, None], [1, 2]) is None
    assert equal([None, 1], [2, 3]) is False
    assert is_in("a", ["b", None]) is None
    assert is_in(None, []) is False
    assert less([1, None], [2]) is True
    assert less_or_equal([None], [None]) is None


def test_nan_equals_nothing_and_is_one_group() -> None:
    assert equal(math.nan, math.nan) is False
    assert equivalence_key([math.nan]) == equivalence_key([float("nan")])
    assert sort_key(math.inf) < sort_key(math.nan) < sort_key(None)
