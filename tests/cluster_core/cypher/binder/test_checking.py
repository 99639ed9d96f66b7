"""Tests of the binder: semantic errors are raised before execution, with their position."""

import pytest

from cluster_core.common.config import LimitConfig
from cluster_core.cypher.binder import projections
from cluster_core.cypher.engine import prepare
from cluster_core.cypher.errors import CypherError

REFUSED = [
    ("MATCH (a) WITH a.x AS x RETURN »a", "UndefinedVariable"),
    ("RETURN [x IN [1] | x] + »x", "UndefinedVariable"),
    ("MATCH (a) WHERE (a)-->(»b) RETURN a", "UndefinedVariable"),
    ("MATCH (a) CALL { RETURN »a AS b } RETURN b", "UndefinedVariable"),
    ("MATCH (a), (b) CALL (a) { RETURN »b AS c } RETURN c", "UndefinedVariable"),
    ("MATCH (a) RETURN a.x, count(*) ORDER BY »a.y", "UndefinedVariable"),
    ("MATCH (a) UNWIND [1] AS »a RETURN a", "VariableAlreadyBound"),
    ("MATCH (a) CALL { »RETURN 1 AS a } RETURN a", "VariableAlreadyBound"),
    ("MATCH (a) RETURN [»a = (a)-->() | 1]", "VariableAlreadyBound"),
    ("MATCH p = (a) RETURN COUNT { »p = (a)-->() }", "VariableAlreadyBound"),
    ("MATCH (a) MERGE (»a:L)-[:T]->()", "VariableAlreadyBound"),
    ("MATCH ()-[r]->(»r) RETURN r", "VariableTypeConflict"),
    ("CYPHER 5 MATCH ()-[r]->(), ()-[»r]->() RETURN r", "RelationshipUniquenessViolation"),
    ("MATCH (a) RETURN »a.x + count(*)", "AmbiguousAggregationExpression"),
    ("RETURN [x IN [1] | »sum(x)]", "InvalidAggregation"),
    ("RETURN max(»min(1))", "NestedAggregation"),
    ("RETURN toUpper(»1)", "InvalidArgumentType"),
    ("RETURN true AND »'yes'", "InvalidArgumentType"),
    ("RETURN »size(1, 2)", "InvalidNumberOfArguments"),
    ("RETURN 1 AS a, »2 AS a", "ColumnNameConflict"),
    ("WITH »1 + 1 RETURN 2", "NoExpressionAlias"),
    ("»RETURN *", "NoVariablesInScope"),
    ("MATCH (a) RETURN a SKIP »a.x", "NonConstantExpression"),
    ("CREATE ()»-[:T]-()", "RequiresDirectedRelationship"),
    ("»MATCH (a)", "InvalidClauseComposition"),
    ("»RETURN 1 MATCH (a) RETURN a", "InvalidClauseComposition"),
    ("FOREACH (x IN [1] | »MATCH (a))", "InvalidClauseComposition"),
    ("RETURN »COUNT { CREATE () }", "InvalidClauseComposition"),
    ("»CREATE () CALL { CREATE () } IN TRANSACTIONS", "InvalidClauseComposition"),
    ("CALL { »CALL { CREATE () } IN TRANSACTIONS }", "InvalidClauseComposition"),
    ("RETURN 1 AS a UNION »RETURN 1 AS b", "DifferentColumnsInUnion"),
    ("CALL db.labels() YIELD »name RETURN name", "UndefinedVariable"),
    ("MATCH »" + "()--" * 100 + "() RETURN 1", "PatternTooLarge"),
]


@pytest.mark.parametrize(("marked", "reason"), REFUSED, ids=[text[:50] for text, _ in REFUSED])
async def test_an_invalid_statement_is_refused(marked: str, reason: str) -> None:
    with pytest.raises(CypherError) as caught:
        await prepare(marked.replace("»", ""), LimitConfig())
    error = caught.value
    assert (error.reason, error.phase, error.offset) == (reason, "compile time", marked.index("»"))


@pytest.mark.parametrize(
    ("statement", "meant"),
    [
        ("MATCH (person) RETURN persons", "person"),
        ("RETURN colect(1)", "collect"),
        ("CALL db.label()", "db.labels"),
    ],
)
async def test_a_typo_gets_a_suggestion(statement: str, meant: str) -> None:
    with pytest.raises(CypherError, match=f"did you mean `{meant}`"):
        await prepare(statement, LimitConfig())


@pytest.mark.parametrize(
    ("statement", "advice"),
    [
        ("CREATE CONSTRAINT ON (n:A) ASSERT n.a IS UNIQUE", "REQUIRE n.key IS UNIQUE"),
        ("CREATE INDEX ON :A(a)", "CREATE INDEX FOR"),
        ("DROP INDEX ON :A(a)", "by their names"),
        ("CREATE DATABASE movies OPTIONS {a: COUNT { () }}", "cannot read the graph"),
        ("DENY MERGE {*} ON GRAPH * TO a", "cannot be denied"),
        (":schema", "shells"),
        ("BEGIN", "use a driver"),
        ("MATCH (n:$label) RETURN n", ":$($name)"),
        ("CALL { CREATE () } IN TRANSACTIONS REPORT STATUS AS s", "needs ON ERROR CONTINUE"),
        ("CALL apoc.periodic.submit('a', 'b')", "IN TRANSACTIONS"),
        ("RETURN apoc.bitwise.op(1, 2, 3)", "part of APOC"),
        ("CALL db.indexes()", "SHOW INDEXES"),
        ("CALL dbms.setDefaultDatabase('shop')", "SET HOME DATABASE"),
        ("CALL db.createUniquePropertyConstraint('a', ['A'], ['a'], '')", "CREATE CONSTRAINT"),
        ("CALL db.index.fulltext.createNodeIndex('a', ['A'], ['a'])", "CREATE FULLTEXT INDEX"),
        ("CALL dbms.procedures()", "SHOW PROCEDURES"),
        ("CALL dbms.listQueries()", "SHOW TRANSACTIONS"),
        ("CALL dbms.killQueries([])", "TERMINATE TRANSACTIONS"),
        ("RETURN distance($a, $b)", "point.distance()"),
        ("CALL apoc.coll.toSet([1])", "it is a function"),
        ("RETURN db.relationshipTypes()", "it is a procedure"),
        ("CALL apoc.periodic.iterate('a', 'b')", "config) takes 3 argument(s), not 2"),
        ("MATCH (a)-->{1..3}(b) RETURN b", "with a comma"),
        ("MATCH ((a)-->(b))+ RETURN a.x", "repeated pattern is a list"),
        ("LOAD CSV FROM 'file:///a.csv' AS row RETURN row.x", "WITH HEADERS"),
    ],
)
async def test_unsupported_syntax_and_common_mistakes_get_a_hint(
    statement: str, advice: str
) -> None:
    with pytest.raises(CypherError) as caught:
        await prepare(statement, LimitConfig())
    assert advice in caught.value.detail


async def test_star_projection_expansion_is_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(projections, "MENTIONS_MAX", 100)
    many = "WITH " + ", ".join(f"1 AS a{i}" for i in range(10))
    await prepare(f"{many}{' WITH *' * 10} RETURN 1", LimitConfig())
    with pytest.raises(CypherError, match="at most 100 variables"):
        await prepare(f"{many}{' WITH *' * 11} RETURN 1", LimitConfig())


@pytest.mark.parametrize(
    ("statement", "access"),
    [
        ("MATCH (n) RETURN n", "read"),
        ("SHOW INDEXES", "read"),
        ("SHOW UNIQUE CONSTRAINTS", "read"),
        ("EXPLAIN CREATE ()", "read"),
        ("PROFILE CREATE ()", "write"),
        ("RETURN 1 AS a UNION CALL { FOREACH (x IN [] | DELETE x) } RETURN 1 AS a", "write"),
        ("DROP INDEX i", "schema"),
    ],
)
async def test_the_access_mode_is_derived_from_the_statement_text(
    statement: str, access: str
) -> None:
    assert (await prepare(statement, LimitConfig())).access == access


async def test_a_statement_is_prepared_only_once() -> None:
    assert await prepare("RETURN $x", LimitConfig()) is await prepare("RETURN $x", LimitConfig())
