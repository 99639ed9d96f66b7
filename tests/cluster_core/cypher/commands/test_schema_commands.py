"""Tests of creating, listing and dropping indexes: names, options, conflicts and kinds."""

import pytest
import pytest_asyncio

from cluster_core.common.config import ClusterConfig
from cluster_core.cypher.errors import CypherError, SchemaError
from cluster_core.errors import InvalidRequest, NotFound
from tests.cluster_core.cypher.town import rows_of, value_of
from tests.cluster_core.single_node import single_node

pytestmark = pytest.mark.asyncio(loop_scope="module")

SCHEMA = (
    "CREATE INDEX plain FOR (n:Dock) ON (n.code)",
    "CREATE RANGE INDEX pair FOR (n:Dock) ON (n.port, n.code)",
    "CREATE INDEX FOR (n:Dock) ON (n.code, n.port)",
    "CREATE INDEX route FOR ()-[r:Dock]->() ON (r.code)",
    "CREATE TEXT INDEX words FOR (n:Dock) ON (n.code) OPTIONS {indexProvider: 'text-1.0'}",
    "CREATE POINT INDEX FOR ()<-[r:SAILS]-() ON r.via",
    "CREATE LOOKUP INDEX FOR (n) ON EACH labels(n)",
    "CREATE LOOKUP INDEX types FOR ()-[r]-() ON type(r)",
    "CREATE CONSTRAINT `a`` b` FOR (n:`Old`` Dock`) REQUIRE (n.z, n.`y'```) IS NODE UNIQUE",
)
LISTED = "SHOW INDEXES YIELD name, type, entityType, labelsOrTypes, properties"


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def server():
    async with single_node(ClusterConfig(partition_count=2)) as server:
        yield server


async def drop_all(node):
    for noun in ("CONSTRAINT", "INDEX"):
        for (name,) in await rows_of(node, f"SHOW {noun} YIELD name"):
            await rows_of(node, f"DROP {noun} $name", name=name)


@pytest_asyncio.fixture(loop_scope="module")
async def empty(server):
    await drop_all(server)
    return server


@pytest_asyncio.fixture(loop_scope="module")
async def node(server):
    if len(await rows_of(server, "SHOW INDEXES")) != len(SCHEMA):
        await drop_all(server)
        for statement in SCHEMA:
            await rows_of(server, statement)
    return server


async def test_every_kind_is_listed(node):
    assert await rows_of(node, LISTED) == [
        ["a` b", "RANGE", "NODE", ["Old` Dock"], ["z", "y'`"]],
        ["index_Dock_code_port", "RANGE", "NODE", ["Dock"], ["code", "port"]],
        ["lookup_labels", "LOOKUP", "NODE", None, None],
        ["pair", "RANGE", "NODE", ["Dock"], ["port", "code"]],
        ["plain", "RANGE", "NODE", ["Dock"], ["code"]],
        ["point_SAILS_via", "POINT", "RELATIONSHIP", ["SAILS"], ["via"]],
        ["route", "RANGE", "RELATIONSHIP", ["Dock"], ["code"]],
        ["types", "LOOKUP", "RELATIONSHIP", None, None],
        ["words", "TEXT", "NODE", ["Dock"], ["code"]],
    ]
    statuses = {it.name: (it.kind, it.for_relationships) for it in await node.indexes()}
    assert (statuses["words"], statuses["types"]) == (("text", False), ("lookup", True))


@pytest.mark.parametrize(
    ("subject", "last_default", "further"),
    [
        ("INDEXES", "readCount", ["trackedSince", "options", "failureMessage", "createStatement"]),
        ("CONSTRAINTS", "propertyType", ["options", "createStatement"]),
    ],
)
async def test_yield_gives_further_columns(node, subject, last_default, further):
    brief = (await node.execute_cypher(f"SHOW {subject}")).columns
    assert (*brief[:2], brief[-1]) == ("id", "name", last_default)
    assert (await node.execute_cypher(f"SHOW {subject} YIELD *")).columns == [*brief, *further]


@pytest.mark.parametrize(
    ("command", "names"),
    [
        ("SHOW TEXT INDEX YIELD name", ["words"]),
        ("SHOW LOOKUP INDEXES YIELD name ORDER BY name DESC LIMIT 1", ["types"]),
        ("SHOW VECTOR INDEXES YIELD name", []),
        ("SHOW RANGE INDEXES YIELD * WHERE owningConstraint IS NOT NULL RETURN name", ["a` b"]),
        (
            "SHOW ALL INDEXES YIELD * WHERE options.indexProvider = 'text-2.0' RETURN name",
            ["words"],
        ),
        ("SHOW NODE UNIQUENESS CONSTRAINTS YIELD ownedIndex", ["a` b"]),
        ("SHOW ALL CONSTRAINT YIELD type", ["UNIQUENESS"]),
        ("SHOW REL UNIQUE CONSTRAINTS YIELD name", []),
        ("SHOW PROPERTY EXIST CONSTRAINTS YIELD name", []),
    ],
)
async def test_show_filters(node, command, names):
    assert await rows_of(node, command) == [[name] for name in names]


@pytest.mark.parametrize(
    ("statement", "fault", "is_optional"),
    [
        ("INDEX pair {} FOR (d:Dock) ON (d.port, d.code)", "EquivalentSchemaRule", True),
        ("LOOKUP INDEX {} FOR (d) ON EACH labels(d)", "EquivalentSchemaRule", True),
        ("LOOKUP INDEX other {} FOR ()-[r]-() ON EACH type(r)", "Index", True),
        ("TEXT INDEX other {} FOR (d:Dock) ON (d.code)", "Index", True),
        ("POINT INDEX words {} FOR (d:Dock) ON (d.code)", "IndexWithName", True),
        ("INDEX `a`` b` {} FOR (d:Dock) ON (d.depth)", "ConstraintWithName", True),
        (
            "CONSTRAINT `a`` b` {} FOR (d:Dock) REQUIRE d.depth IS UNIQUE",
            "ConstraintWithName",
            True,
        ),
        ("CONSTRAINT words {} FOR (d:Dock) REQUIRE d.depth IS UNIQUE", "IndexWithName", False),
    ],
)
async def test_a_conflict_creates_nothing(node, statement, fault, is_optional):
    before = await rows_of(node, LISTED)
    with pytest.raises(SchemaError) as raised:
        await rows_of(node, f"CREATE {statement.format('')}")
    assert raised.value.fault == f"{fault}AlreadyExists"
    if is_optional:
        await rows_of(node, f"CREATE {statement.format('IF NOT EXISTS')}")
    else:
        with pytest.raises(SchemaError):
            await rows_of(node, f"CREATE {statement.format('IF NOT EXISTS')}")
    assert await rows_of(node, LISTED) == before


async def test_a_uniqueness_constraint_may_follow_an_index_on_its_property(node):
    await rows_of(node, "CREATE INDEX ordered FOR (b:Berth) ON (b.number)")
    await rows_of(node, "CREATE CONSTRAINT single FOR (b:Berth) REQUIRE b.number IS UNIQUE")
    listed = "SHOW INDEXES YIELD name, labelsOrTypes WHERE labelsOrTypes = ['Berth'] RETURN name"
    assert sorted(await rows_of(node, listed)) == [["ordered"], ["single"]]
    await rows_of(node, "DROP INDEX ordered")
    await rows_of(node, "DROP CONSTRAINT single")


@pytest.mark.parametrize(
    ("statement", "said"),
    [
        ("CREATE INDEX $number FOR (n:A) ON (n.a)", "non-empty string"),
        ("DROP INDEX $empty IF EXISTS", "non-empty string"),
        ("DROP CONSTRAINT $absent", "was not given"),
        ("CREATE INDEX FOR (n:A) ON (n.a, n.a)", "must be distinct"),
        ("CREATE TEXT INDEX FOR (n:A) ON (n.a, n.b)", "exactly one property"),
        ("CREATE LOOKUP INDEX FOR (n:A) ON EACH labels(n)", "expected `[)]`"),
        ("CREATE INDEX FOR (n:A) ON (n.a) OPTIONS $number", "must be a map"),
        ("CREATE INDEX FOR (n:A) ON (n.a) OPTIONS {speed: 1}", "has `speed`"),
        ("CREATE INDEX FOR (n:A) ON (n.a) OPTIONS {indexProvider: 'text-2.0'}", "'range-1.0'"),
        ("CREATE INDEX FOR (n:A) ON (n.a) OPTIONS {indexConfig: {a: 1}}", "no entries"),
        (
            "CREATE POINT INDEX FOR (n:A) ON n.a OPTIONS {indexConfig: {`spatial.wgs-84.min`: 1}}",
            "list of 2 numbers",
        ),
        ("CREATE CONSTRAINT FOR (n:A) REQUIRE n.a IS REL KEY", "NODE KEY"),
        ("CREATE CONSTRAINT FOR (n:A) REQUIRE (n.a, n.b) IS NOT NULL", "exactly one property"),
        ("CREATE CONSTRAINT FOR (n:A) REQUIRE n.a :: LIST<STRING>", "Invalid property type"),
        ("CREATE BTREE INDEX FOR (n:A) ON (n.a)", "not supported"),
        ("SHOW TEXT CONSTRAINTS", "expected `INDEXES`"),
        ("CALL db.awaitIndex('absent')", "No such index"),
        ("CALL db.resampleIndex('absent')", "No such index"),
    ],
)
async def test_bad_input_is_refused(node, statement, said):
    with pytest.raises(InvalidRequest, match=said):
        await rows_of(node, statement, number=1, empty="")


async def test_the_create_statements_rebuild_the_schema(node):
    listed = await rows_of(node, LISTED)
    statements = await rows_of(node, "SHOW INDEXES YIELD createStatement")
    await drop_all(node)
    assert await rows_of(node, LISTED) == []
    for (statement,) in statements:
        await rows_of(node, statement)
    assert await rows_of(node, LISTED) == listed


async def test_name_and_options_may_be_parameters(empty):
    options = "OPTIONS {indexConfig: {`spatial.cartesian.min`: [-$edge, toFloat('-1')]}}"
    await rows_of(empty, f"CREATE POINT INDEX $n FOR (d:D) ON (d.at) {options}", n="a b", edge=5)
    await rows_of(empty, "CALL db.awaitIndex('a b', 60)")
    assert await rows_of(empty, "SHOW INDEXES YIELD name, state") == [["a b", "ONLINE"]]
    with pytest.raises(CypherError, match="No such constraint"):
        await rows_of(empty, "DROP CONSTRAINT $n", n="a b")


async def test_unnamed_indexes_get_distinct_names(empty):
    await rows_of(empty, "CREATE INDEX FOR ()-[r:A]-() ON (r.a_b)")
    await rows_of(empty, "CREATE INDEX FOR (n:A) ON (n.a_b)")
    await rows_of(empty, "CREATE INDEX FOR (n:A) ON (n.a, n.b)")
    assert await value_of(empty, "SHOW INDEXES YIELD name RETURN count(DISTINCT name)") == 3
    await rows_of(empty, "DROP INDEX index_A_a_b")
    assert await rows_of(empty, "SHOW INDEXES YIELD entityType") == [["NODE"], ["NODE"]]


async def test_the_index_api_means_the_range_index_of_either_entity_type(empty):
    await rows_of(empty, "CREATE INDEX FOR ()-[r:A]-() ON (r.a)")
    await rows_of(empty, "CREATE TEXT INDEX FOR (n:A) ON (n.a)")
    assert not (await empty.declare_index("A", "a"))[1]
    await empty.drop_index("A", "a")
    with pytest.raises(NotFound):
        await empty.drop_index("A", "a")
    assert await rows_of(empty, "SHOW INDEXES YIELD type") == [["TEXT"]]


@pytest.mark.parametrize("call", ["db.resampleIndex('fresh')", "db.resampleOutdatedIndexes()"])
async def test_resampling_renews_the_estimates(empty, call):
    async def estimate():
        return (await empty.execute_cypher("EXPLAIN MATCH (n:Fresh) RETURN n")).plan.estimated_rows

    await rows_of(empty, "CREATE INDEX fresh FOR (n:Fresh) ON (n.a)")
    before = await estimate()
    await rows_of(empty, "UNWIND range(1, 9) AS i CREATE (:Fresh)")
    await rows_of(empty, f"CALL {call}")
    assert await estimate() > before
