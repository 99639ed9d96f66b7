"""Tests of ``gds.scaleProperties``, against the formulas in numpy and scipy."""

import numpy as np
import pytest
from scipy.stats import zscore

from cluster_core.cypher.errors import CypherError
from tests.cluster_core.cypher.procedures import test_knn
from tests.cluster_core.cypher.procedures.test_gds import row_of
from tests.cluster_core.cypher.procedures.test_knn import project, require_bounded
from tests.cluster_core.cypher.town import rows_of
from tests.seeds import reported_seed

pytestmark = pytest.mark.asyncio(loop_scope="module")
server, node = test_knn.server, test_knn.node

NAN = float("nan")
FORMULAS = {
    "None": lambda p: p,
    "MinMax": lambda p: (p - p.min()) / np.ptp(p),
    "Max": lambda p: p / np.linalg.norm(p, np.inf),
    "Mean": lambda p: (p - p.mean()) / np.ptp(p),
    "Center": lambda p: p - p.mean(),
    "Log": lambda p: np.log(p + 200.5),
    "StdScore": zscore,
    "L1Norm": lambda p: p / np.linalg.norm(p, 1),
    "L2Norm": lambda p: p / np.linalg.norm(p, 2),
}


async def scaled(node, properties, scaler):
    statement = "CALL gds.scaleProperties.stream('g', {nodeProperties: $p, scaler: $s})"
    return [values for _, values in await rows_of(node, statement, p=properties, s=scaler)]


@pytest.mark.parametrize("name", FORMULAS)
async def test_each_position_is_scaled_without_the_nodes_that_lack_it(node, name):
    table = np.random.default_rng(reported_seed()).integers(-200, 100, (30, 4)).astype(float)
    table[1::4, 0] = table[2::5, 1:3] = table[3::7, 3] = NAN
    await project(
        node,
        [
            {
                "x": None if np.isnan(x) else x,
                "pair": None if np.isnan(a) else [int(a), int(b)],
                "n": None if np.isnan(n) else int(n),
            }
            for x, a, b, n in table.tolist()
        ],
    )
    for column in table.T:
        column[~np.isnan(column)] = FORMULAS[name](column[~np.isnan(column)])
    scaler = {"type": name, "offset": 200.5} if name == "Log" else name
    np.testing.assert_allclose(await scaled(node, ["x", "pair", "n"], scaler), table, atol=1e-12)


@pytest.mark.parametrize("name", ["MinMax", "Mean", "StdScore"])
async def test_equal_values_become_0(node, name):
    await project(node, [{"x": 1e6 + 0.1}] * 7 + [{"x": None}])
    np.testing.assert_equal(await scaled(node, "x", name), [[0.0]] * 7 + [[NAN]])


async def test_the_logarithm_of_a_number_below_0_is_nan(node):
    await project(node, [{"x": -1}, {"x": 0}, {"x": 1}])
    np.testing.assert_equal(await scaled(node, "x", "log"), [[NAN], [-np.inf], [0.0]])


async def test_a_saved_list_keeps_nan_in_each_position(node):
    await rows_of(
        node, "CREATE (:N {i: 0, a: 1}), (:N {i: 1, b: [4, 2]}), (:N {i: 2, a: 2, b: [8, 1]})"
    )
    await rows_of(node, "CALL gds.graph.project('g', {N: {properties: ['a', 'b']}}, '*')")
    for mode in ("mutate", "write"):
        config = {"nodeProperties": ["a", "b"], "scaler": "Max", f"{mode}Property": "s"}
        row = await row_of(node, f"CALL gds.scaleProperties.{mode}('g', $c)", c=config)
        assert row["nodePropertiesWritten"] == 3
        assert row["scalerStatistics"] == {"a": {"absMax": [2.0]}, "b": {"absMax": [8.0, 2.0]}}
    await rows_of(
        node,
        "CALL gds.scaleProperties.mutate('g', $c)",
        c={"nodeProperties": "s", "scaler": "Max", "mutateProperty": "again"},
    )
    expected = [[[0.5, NAN, NAN]], [[NAN, 0.5, 1.0]], [[1.0, 1.0, 0.5]]]
    for value in ("n.s", *(f"gds.util.nodeProperty('g', n, '{key}')" for key in ("s", "again"))):
        rows = await rows_of(node, f"MATCH (n) RETURN {value} ORDER BY n.i")
        np.testing.assert_equal(rows, expected)


async def test_the_estimate_bounds_the_memory(node):
    config = {"nodeProperties": ["x", "v", "tags"], "scaler": "StdScore"}
    await require_bounded(node, "scaleProperties", config)


@pytest.mark.parametrize(
    ("properties", "scaler", "message"),
    [
        ("x", None, "needs the option `scaler`"),
        ("x", "Median", "takes NONE, MINMAX"),
        ("x", {"offset": 1}, "needs the option `type`"),
        ("x", {"type": "Max", "offset": 1}, "only the scaler Log"),
        ([], "Max", "at least one property"),
        ("y", "Max", "no node property `y`"),
        ("ragged", "Max", "differ in length"),
    ],
)
async def test_a_mistake_is_explained(node, properties, scaler, message):
    await project(node, [{"x": 1, "ragged": [1.0]}, {"x": 2, "ragged": [1.0, 2.0]}])
    with pytest.raises(CypherError, match=message):
        await scaled(node, properties, scaler)
