"""Tests of the parser: equivalent texts give equal trees, and errors have the right position."""

import pytest

from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.parser import expressions
from cluster_core.cypher.parser.clauses import CreateIndex, DropIndex, Projection, Query
from cluster_core.cypher.parser.lexer import TOKENS_MAX
from cluster_core.cypher.parser.parser import parse
from cluster_core.errors import TooLarge


def expression(text: str) -> expressions.Expression:
    query = parse(f"RETURN {text}").body
    assert isinstance(query, Query)
    (clause,) = query.branches[0]
    assert isinstance(clause, Projection)
    return clause.items[0].expression


@pytest.mark.parametrize(
    ("text", "meaning"),
    [
        ("a OR b XOR c AND NOT d = e", "a OR (b XOR (c AND (NOT (d = e))))"),
        ("a = b + c IN d IS NULL", "a = (((b + c) IN d) IS NULL)"),
        ("a - b - c * -d ^ e ^ f", "(a - b) - (c * (((-d) ^ e) ^ f))"),
        ("a < b <= c", "(a < b) AND (b <= c)"),
        ("(a) - [1][0] - (b)", "(a - ([1][0])) - b"),
        ("(a)--1", "a - (-1)"),
        ("[a IN b, c]", "[(a IN b), c]"),
        ("[x IN l WHERE x:A|B | x]", "[x IN l WHERE (x:A|B) | x]"),
        ("[x IN l | x:A|B]", "[x IN l | (x:A|B)]"),
        ("n:A:B", "n:A&B"),
        ("n {.a, b}", "n {a: n.a, b: b}"),
        ("0x1e-0o7 + 1_000 + .5e1", "30 - 7 + 1000 + 5.0"),
        (r"'\uD83D\uDE00\t\d'", '"😀\t\\\\d"'),
        ("`a``b` /* so */ // and so", "`a``b`"),
        ("exists(n.a)", "n.a IS NOT NULL"),
        ("exists((a)-->())", "EXISTS { MATCH (a)-->() }"),
        ("(a IS A|B)-[IS T]->(IS !C)", "(a:A|B)-[:T]->(:!C)"),
        ("n IS A|B AND n IS NULL", "(n:A|B) AND (n IS NULL)"),
        ("(IS A)-[is]->(is IS B)", "(:A)-[`is`]->(`is`:B)"),
        ("(a)-[:T]->{2,}()", "(a)-[:T*2..]->()"),
    ],
)
def test_an_expression_parses_like_its_explicit_form(text: str, meaning: str) -> None:
    assert expression(text) == expression(meaning)


def test_true_one_and_one_point_zero_are_distinct_literals() -> None:
    assert expression("true") != expression("1") != expression("1.0")


def test_schema_commands_are_parsed() -> None:
    assert parse("create index for ()-[r:T]-() on (r.a)").body == CreateIndex(
        None, "range", "T", True, False, ["a"]
    )
    assert parse(
        "CREATE CONSTRAINT c IF NOT EXISTS FOR (n:L) REQUIRE (n.a, n.b) IS UNIQUE;"
    ).body == (CreateIndex("c", "unique", "L", False, True, ["a", "b"]))
    assert parse("DROP INDEX i IF EXISTS").body == DropIndex("i", False, True)
    assert isinstance(parse("CREATE index = ()").body, Query)


@pytest.mark.parametrize(
    ("requirement", "kind", "property_type"),
    [
        ("IS REL UNIQUE OPTIONS {}", "unique", ""),
        ("IS RELATIONSHIP KEY", "key", ""),
        ("IS NOT NULL", "exists", ""),
        (":: int", "type", "INTEGER"),
        ("IS TYPED LIST<BOOL!> | STRING", "type", "STRING | LIST<BOOLEAN NOT NULL>"),
    ],
)
def test_the_requirement_gives_the_kind_of_a_constraint(requirement, kind, property_type):
    body = parse(f"CREATE CONSTRAINT FOR ()-[r:T]-() REQUIRE r.a {requirement}").body
    assert (body.kind, body.property_type, body.for_relationships) == (kind, property_type, True)


@pytest.mark.parametrize(
    ("marked", "said"),
    [
        ("»", "expected a clause"),
        ("MATCH (n »RETURN n", "expected `)`, but found `RETURN`"),
        ("RETURN [1, 2»", "expected `,` or `]`, but found the end"),
        ("RETURN »'abc", "string is not closed"),
        ("RETURN 1 »/* abc", "comment is not closed"),
        (r"RETURN »'\uD83D'", r"invalid \u escape"),
        ("RETURN »12ab", "not a number"),
        ("RETURN »017", "not a number"),
        ("RETURN »" + "9" * 5000, "64 bits"),
        ("RETURN 1 »!= 2", "`<>`"),
        ("RETURN 1; »RETURN 2", "one statement"),
        ("RETURN 1 < (1 < 2 < 3) »< 4", "use AND"),
        ("MATCH ()-[*»$n]->() RETURN 1", "integer literal"),
        ("MATCH (a) »(b) RETURN 1", "a relationship or a comma"),
        ("CREATE CONSTRAINT FOR (n:L) REQUIRE n.a IS :: »MAP", "Invalid property type"),
    ],
    ids=lambda text: text[:30],
)
def test_a_syntax_error_reports_its_position(marked: str, said: str) -> None:
    with pytest.raises(CypherError) as caught:
        parse(marked.replace("»", ""))
    assert said in caught.value.detail
    assert caught.value.offset == marked.index("»")


def test_the_token_count_of_a_statement_is_limited() -> None:
    with pytest.raises(TooLarge, match="parameters"):
        parse("RETURN " + "1," * (TOKENS_MAX // 2))
