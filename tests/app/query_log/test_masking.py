"""Tests that the query log hides a statement's secrets, and nothing of what it does."""

import pytest

from kotoba_server.query_log.masking import UNPARSED_CHARACTERS_MAX, masked, masked_unparsed


@pytest.mark.parametrize(
    "text",
    [
        "ALTER CURRENT USER SET PASSWORD FROM 'zqxj' TO \"it's \\\" zqxj\"",
        "create user `a'b` set /* ' */ password /* zqxj */ 'zqxj' // zqxj",
        "CALL apoc.cypher.doIt(\"ALTER USER a SET PASSWORD 'zqxj'\", {})",
        "RETURN 'ALTER USER a SET PASSWORD ' + 'zqxj'",
        "LOAD CSV FROM 'https://ada:a zqxj@example.com/a.csv?token=zqxj' AS row RETURN row",
        "CALL apoc.cypher.run('LOAD CSV FROM \\'s3://a:zqxj@bucket/a?zqxj\\' AS r RETURN r', {})",
        "RETURN 1 // from https://example.com/?zqxj",
    ],
)
def test_no_secret_remains(text):
    assert "zqxj" not in masked(text) + masked_unparsed(text)


@pytest.mark.parametrize(
    "text",
    [
        "CREATE USER a PASSWORD zqxj",
        "CREATE USER a SET PASWORD 'zqxj",
        "CREATE USER 'a SET PASSWORD 'zqxj'",
        "LOAD CSV FROM https://a:zqxj@example.com AS row",
    ],
)
def test_no_secret_of_a_mistyped_statement_remains(text):
    assert "zqxj" not in masked_unparsed(text)


@pytest.mark.parametrize(
    "prefix",
    [
        "/* SET PASSWORD */",
        "// SET PASSWORD '\n",
        "WITH 'SET PASSWORD' AS a",
        "WITH 1 AS `SET PASSWORD '`",
        "/* 'https://example.com? */",
        'WITH "\'https://example.com?" AS a',
    ],
)
def test_no_prefix_hides_the_rest_of_a_statement(prefix):
    rest = " MATCH (p:`A Person`) RETURN p.salary"
    assert masked(prefix + rest).endswith(rest)


def test_only_a_text_that_never_ran_is_cut():
    text = f"RETURN 'https://example.com/a', '{'é' * UNPARSED_CHARACTERS_MAX}'"
    assert masked(text) == text
    assert masked_unparsed(text) == text[:UNPARSED_CHARACTERS_MAX]


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("RETURN 12, 1.5E-3, 0xFF, 0o17, 1_000, x[1..20]", "RETURN #, #, #, #, #, x[#..#]"),
        ("""RETURN 'it\\'s', "a // b", {ill:TRUE}""", """RETURN '#', "#", {ill:#}"""),
        ("/* Ada's */ MATCH (n) // 7\nDELETE n", "/*#*/ MATCH (n) //#\nDELETE n"),
        ("RETURN n1.true, $1, `it's 2`, falsely", "RETURN n1.true, $1, `it's 2`, falsely"),
    ],
)
def test_all_literals_can_be_masked(text, expected):
    assert masked(text, literals=True) == expected.replace("#", "******")


@pytest.mark.parametrize("value", ["'O'Brien'", "“Ada”", "{name: Ada", "= Ada L", "12 34"])
def test_with_masked_literals_an_unparsed_text_ends_before_its_first_value(value):
    assert masked_unparsed(f"MATCH (n1) RETRN {value}", literals=True) == "MATCH (n1) RETRN ******"
