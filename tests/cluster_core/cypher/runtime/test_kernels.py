"""Tests that each array kernel gives exactly the result of the scalar operator, or declines."""

import math
from itertools import permutations, product

import numpy as np
import pytest

from cluster_core.columns.primitives.dense_ids import DenseIds
from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.functions import FUNCTIONS
from cluster_core.cypher.runtime.expressions import closures
from cluster_core.cypher.runtime.expressions.kernels import mathematics, numbers, predicates
from cluster_core.cypher.runtime.vectors import Numbers, Scalar
from cluster_core.graph.model.values import INT_MAX, INT_MIN
from tests.cluster_core.cypher.kernel_checks import is_computed

KERNELS = numbers.TABLE | predicates.TABLE
BIG = 1 << 53
VALUES = [
    *(0, 1, -1, 7, -7, 2, -2, BIG, BIG + 1, -BIG - 1, 1 << 32, 1 << 62, INT_MAX, INT_MIN),
    *(
        0.0,
        -0.0,
        1.0,
        -0.5,
        2.5,
        -7.5,
        0.49999999999999994,
        -0.5000000000000001,
        float(BIG),
        2.0**63,
        1e308,
        math.inf,
        -math.inf,
        math.nan,
    ),
    *(True, False),
]


def with_a_null(value):
    return Numbers(np.array([value, value]), np.array([False, True]))


def require_same(vector, scalar, *arguments):
    """Return True if the kernel has computed the result."""
    if vector is None:
        return False
    try:
        expected = scalar(*arguments)
    except CypherError as error:
        pytest.fail(f"{arguments} gave {vector.values()} instead of {error}")
    assert repr(vector.values()) == repr([expected, None]), arguments
    return True


@pytest.mark.parametrize("symbol", ["=", "<>", "<", "<=", ">", ">=", "+", "-", "*", "/", "%"])
def test_a_binary_kernel_is_exact_or_declines(symbol):
    kernel, scalar, computed = KERNELS[symbol], closures._BINARY[symbol], 0
    for left, right in product(VALUES, repeat=2):
        forms = [(with_a_null(left), Scalar(right, 2)), (Scalar(left, 2), with_a_null(right))]
        for operands in (*forms, (with_a_null(left), with_a_null(right))):
            computed += require_same(kernel(*operands), scalar, left, right)
    assert computed > len(VALUES) ** 2


@pytest.mark.parametrize(
    "name", ["-", "abs", "sqrt", "floor", "ceil", "round", "tofloat", "tointeger"]
)
def test_a_unary_kernel_is_exact_or_declines(name):
    kernel = KERNELS["unary -" if name == "-" else name]
    scalar = FUNCTIONS[name].call if name in FUNCTIONS else closures._UNARY[name]
    assert sum(require_same(kernel(with_a_null(it)), scalar, it) for it in VALUES) > 10


def column_of(kind):
    data = np.array([0, *(it for it in VALUES if type(it) is kind)], kind)
    return Numbers(data, np.arange(len(data)) == 0)


@pytest.mark.parametrize("name", [it for it in mathematics.TABLE if it != "round"])
async def test_a_mathematical_kernel_is_exact(name):
    for vector in map(column_of, (int, float)):
        if name not in ("^", "atan2"):
            assert await is_computed(mathematics.TABLE, name, vector)
            continue
        assert await is_computed(mathematics.TABLE, name, vector, vector)
        for value in VALUES:
            for operands in permutations([vector, Scalar(value, len(vector))]):
                is_number = type(value) is not bool
                assert await is_computed(mathematics.TABLE, name, *operands) == is_number


@pytest.mark.parametrize("places", [1, 2, 6, 15])
async def test_rounding_goes_by_the_decimal_digits(places):
    random = np.random.default_rng(places)
    digits = random.integers(-(10**11), 10**11, 300) // 10 ** random.integers(0, 11, 300)
    ties = (10 * digits + 5) / 10.0 ** (places + 1)
    near = [np.nextafter(ties, side) for side in (-np.inf, np.inf)]
    data = np.concatenate([ties, *near, ties * random.random(300), column_of(float).data])
    vector = Numbers(data, random.random(len(data)) < 0.05)
    assert await is_computed(mathematics.TABLE, "round", vector, Scalar(places, len(data)))


@pytest.mark.parametrize("seed", range(12))
@pytest.mark.parametrize("rows", [400, 3_000])
def test_dense_ids_number_keys_by_first_occurrence(seed, rows):
    """The ranges grow from batch to batch, so the table moves, starts to hash, and is resized."""
    random, table, known = np.random.default_rng(seed), DenseIds(), {}
    low = (0, INT_MIN, INT_MAX - (1 << 62), -500)[seed % 4]
    for span in (5, 300, 300, 40_000, 1 << 20, 50, 1 << 62, 300):
        keys = low + random.integers(0, span, random.integers(1, rows))
        before = len(known)
        assert table.find(keys).tolist() == [known.get(key, -1) for key in keys.tolist()]
        expected = [known.setdefault(key, len(known)) for key in keys.tolist()]
        ids, firsts = table.assign(keys)
        assert ids.tolist() == table.find(keys).tolist() == expected
        assert ids[firsts].tolist() == list(range(before, len(known)))
        assert (
            firsts.tolist()
            == np.unique(ids, return_index=True)[1][np.unique(ids) >= before].tolist()
        )
