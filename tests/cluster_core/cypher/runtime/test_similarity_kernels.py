"""Tests that the kernels of ``vector.similarity.*`` agree with the functions to the last bit."""

from math import inf, nan
from random import Random

import numpy as np
import pytest

from cluster_core.cypher.runtime.expressions.kernels.similarities import TABLE
from cluster_core.cypher.runtime.vectors import Lists, Numbers, Objects, Scalar
from tests.cluster_core.cypher.kernel_checks import is_computed

ROWS = 20


@pytest.mark.parametrize("size", [1, 3, 8, 37, 1_537])
@pytest.mark.parametrize("name", TABLE)
async def test_scores_agree_for_every_form_of_list(name, size):
    random = Random(size)
    lists = [[random.uniform(-9, 9) for _ in range(size)] for _ in range(ROWS)]
    floats = Lists.of(Numbers(np.array(lists).ravel()), np.full(ROWS, size))
    counts = Lists.of(Numbers(np.arange(1, ROWS * size + 1)), np.full(ROWS, size))
    for other in (floats, counts, Objects([None, *lists[:0:-1]]), Scalar(lists[3], ROWS)):
        assert await is_computed(TABLE, name, floats, other)
        assert await is_computed(TABLE, name, other, counts)


@pytest.mark.parametrize("invalid", [[], [1], [1, None], [1, True], [1, nan], [1, inf], "ab"])
@pytest.mark.parametrize("name", TABLE)
async def test_one_invalid_row_declines(name, invalid):
    valid = [[1, 2.5]] * ROWS
    assert not await is_computed(TABLE, name, Objects(valid), Objects([*valid[1:], invalid]))
    assert not await is_computed(TABLE, name, Objects([invalid, *valid[1:]]), Objects(valid))
