"""Tests that constraints and indexes serve ``IN``, and ``=`` joined by ``OR``."""

import random

import pytest
import pytest_asyncio

from cluster_core.common.config import ClusterConfig
from cluster_core.coordinator.statements.execution.isolation import history
from cluster_core.errors import Conflict
from tests.cluster_core.cypher.town import plan_of, rows_of, value_of
from tests.cluster_core.single_node import single_node

pytestmark = pytest.mark.asyncio(loop_scope="module")

COUNT = 500
STORED = [0, 1, 2.0, 2.5, True, "1", "", [1, 2], [], None]
ASKED = [*STORED, 1.0, 2, 7, False, [1, None], [1.0, 2], [[1]], {"a": 1}, float("nan")]


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def node():
    async with single_node(ClusterConfig(partition_count=4)) as node:
        for statement in (
            "CREATE CONSTRAINT FOR (n:P) REQUIRE n.id IS UNIQUE",
            "CREATE CONSTRAINT FOR (n:P) REQUIRE (n.row, n.column) IS UNIQUE",
            "CREATE INDEX FOR (n:P) ON (n.rank)",
            "CREATE CONSTRAINT FOR (n:Unique) REQUIRE n.v IS UNIQUE",
            "CREATE INDEX FOR (n:Indexed) ON (n.v)",
            "CREATE CONSTRAINT FOR (n:Both) REQUIRE n.v IS UNIQUE",
            "CREATE INDEX FOR (n:Both) ON (n.v)",
            "CREATE CONSTRAINT FOR (n:Written) REQUIRE n.id IS UNIQUE",
            f"""UNWIND range(0, {COUNT - 1}) AS i
            CREATE (:P {{id: i, rank: i, row: i / 10, column: i % 10}})""",
            "UNWIND range(0, 39) AS i CREATE (:Both {v: i})",
            "CALL db.awaitIndexes()",
        ):
            await rows_of(node, statement)
        await rows_of(
            node,
            """UNWIND range(0, size($values) - 1) AS k
            CREATE (:Unique:Indexed:Plain {k: k, v: $values[k]})""",
            values=STORED,
        )
        yield node


@pytest.mark.parametrize(
    ("condition", "operator", "ids"),
    [
        ("n.id IN [1, 2, 3]", "NodeUniqueIndexSeek", [1, 2, 3]),
        ("n.id IN [1, 1.0, null, -1, 1]", "NodeUniqueIndexSeek", [1]),
        ("n.id IN []", "NodeUniqueIndexSeek", []),
        ("n.id IN $ids AND n.column > 4", "NodeUniqueIndexSeek", [5]),
        ("n.id = 1 OR 2 = n.id", "NodeUniqueIndexSeek", [1, 2]),
        ("n.id = 1 OR (n.id IN $ids OR n.id IN $none)", "NodeUniqueIndexSeek", [1, 4, 5]),
        (
            "n.row IN [1, 2] AND (n.column = 3 OR n.column = 4)",
            "NodeUniqueIndexSeek",
            [13, 14, 23, 24],
        ),
        ("n.rank = 1 OR n.rank IN [2, 3]", "NodeIndexSeek", [1, 2, 3]),
        ("n.id IN [i, i + 1]", "NodeUniqueIndexSeek", [7, 8]),
        ("n.id = i OR n.id = 2 * i OR n.id = 7.0", "NodeUniqueIndexSeek", [7, 14]),
        ("n.id IN [i, i + 1] AND n.column = i", "NodeUniqueIndexSeek", [7]),
        ("n.row = i AND n.column IN [1, 2]", "NodeUniqueIndexSeek", [71, 72]),
        ("n.rank = i OR n.rank = i + 1", "NodeIndexSeek", [7, 8]),
    ],
)
async def test_listed_values_are_looked_up(node, condition, operator, ids):
    match, given = f"UNWIND [7] AS i MATCH (n:P) WHERE {condition}", {"ids": [4, 5], "none": None}
    assert operator in [step.name for step in await plan_of(node, f"EXPLAIN {match} RETURN n")]
    found = await node.execute_cypher(f"{match} RETURN n.id ORDER BY n.id", given)
    counted = await node.execute_cypher(f"{match} RETURN count(*)", given)
    assert (found.rows, counted.rows) == ([[one] for one in ids], [[len(ids)]])
    assert max(found.scanned, counted.scanned) <= 12


async def test_each_row_reads_only_its_keys(node):
    result = await node.execute_cypher(
        """UNWIND range(1, 50) AS i MATCH (n:P) WHERE n.id IN [i, i + 1]
        RETURN sum(n.id - i), count(*)"""
    )
    assert result.rows == [[50, 100]]
    assert result.scanned <= 2 * 51


async def test_a_list_of_several_pages_finds_each_node_once(node):
    statement = "MATCH (n:P) WHERE n.id IN range(0, 299) + range(0, 299) RETURN n.id"
    assert sorted(await rows_of(node, statement)) == [[i] for i in range(300)]


@pytest.mark.parametrize(
    ("condition", "count"),
    [("n.id = 1 OR n.rank = 2", 2), ("n.id = 1 OR n.id > 497", 3), ("n.id = 1 OR n.id = n.row", 2)],
)
async def test_other_alternatives_are_not_lost(node, condition, count):
    assert await value_of(node, f"MATCH (n:P) WHERE {condition} RETURN count(*)") == count


@pytest.mark.parametrize(
    "condition", ["n.id IN x", "n.id = 1 OR n.id IN x", "n.id = 1 OR n.id IN $x"]
)
async def test_in_takes_another_value_as_a_list_of_itself(node, condition):
    statement = f"UNWIND [$x] AS x MATCH (n:P) WHERE {condition} RETURN n.id ORDER BY n.id"
    assert await rows_of(node, statement, x=5) == [[1]] * ("OR" in condition) + [[5]]


async def test_an_ordered_scan_stays_ordered(node):
    statement = "MATCH (n:Both) WHERE n.v IN $values RETURN n.v ORDER BY n.v LIMIT 2"
    assert await rows_of(node, statement, values=[*range(39, 2, -1)] * 9) == [[3], [4]]


def equal(one, other):
    """Return True if Cypher's ``=`` is true."""
    if isinstance(one, list) and isinstance(other, list):
        return len(one) == len(other) and all(map(equal, one, other))
    return one is not None and isinstance(one, bool) == isinstance(other, bool) and one == other


@pytest.mark.parametrize("seed", range(4))
async def test_lookups_agree_with_brute_force(node, seed):
    chance = random.Random(seed)
    for _ in range(10):
        operators = chance.choices(("=", "IN"), k=chance.randint(1, 3))

        def operand(operator):
            some = chance.choices(ASKED, k=chance.randrange(4))
            return chance.choice(ASKED if operator == "=" else [some, some, some, None])

        rows = [list(map(operand, operators)) for _ in range(4)]
        expected = [
            [number, k]
            for number, row in enumerate(rows)
            for k, value in enumerate(STORED)
            if any(
                equal(value, item)
                for operator, given in zip(operators, row, strict=True)
                for item in ([given] if operator == "=" else given or ())
            )
        ]
        first = [k for number, k in expected if number == 0]
        per_row, constant = (
            " OR ".join(f"n.v {it} $rows[{row}][{at}]" for at, it in enumerate(operators))
            for row in ("i", "0")
        )
        for label in ("Unique", "Indexed", "Plain"):
            statement = f"UNWIND range(0, 3) AS i MATCH (n:{label}) WHERE {per_row} RETURN i, n.k"
            assert sorted(await rows_of(node, statement, rows=rows)) == expected, (statement, rows)
            match = f"MATCH (n:{label}) WHERE {constant}"
            found = await value_of(node, f"{match} RETURN collect(n.k)", rows=rows)
            count = await value_of(node, f"{match} RETURN count(*)", rows=rows)
            assert (sorted(found), count) == (first, len(first)), (match, rows)


READS = [
    "MATCH (n:Written) WHERE n.id IN [1, 2]",
    "MATCH (n:Written) WHERE n.id = 1 OR n.id = 2",
    "UNWIND [1] AS i MATCH (n:Written) WHERE n.id IN [i, i + 1]",
]


@pytest.mark.parametrize("read", READS)
@pytest.mark.parametrize(
    "harmful",
    [
        "CREATE (:Written {id: 2})",
        "MATCH (n:Written {id: 3}) SET n.id = 2.0",
        "MATCH (n:Written {id: 1}) SET n.hidden = false",
        "MATCH (n:Written {id: 1}) DELETE n",
    ],
)
@pytest.mark.usefixtures("brief_locks")
async def test_a_writer_conflicts_on_the_listed_keys_alone(node, monkeypatch, read, harmful):
    monkeypatch.setattr(history, "ENTRY_BYTES", 1 << 60)  # no history fits
    await rows_of(node, "MATCH (n:Written) DELETE n")
    await rows_of(node, "CREATE (:Written {id: 1, hidden: true})")
    first, second = node.begin_cypher(), node.begin_cypher()
    for one in (first, second):
        await one.run(f"{read} WITH n WHERE NOT n.hidden WITH count(n) AS c CREATE ({{c: c}})")
    await rows_of(node, "CREATE (:Written {id: 3}), (:Written {id: 1.5})")
    await first.commit()
    await rows_of(node, harmful)
    with pytest.raises(Conflict):
        await second.commit()


@pytest.mark.parametrize("read", READS)
async def test_a_writer_finds_its_own_changes(node, read):
    await rows_of(node, "MATCH (n:Written) DELETE n")
    await rows_of(node, "CREATE (:Written {id: 1, was: 1}), (:Written {id: 3, was: 3})")
    transaction = node.begin_cypher()
    await transaction.run("MATCH (n:Written) SET n.id = n.id - 1")
    assert (await transaction.run(f"{read} RETURN n.was")).rows == [[3]]
    await transaction.run("CREATE (:Written {id: 1})")
    assert (await transaction.run(f"{read} RETURN count(*)")).rows == [[2]]
    transaction.rollback()
