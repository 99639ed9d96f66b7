"""Tests that masking hides a statement's secrets, and nothing of what it does."""

import pytest

from cluster_core.common.config import ClusterConfig
from cluster_core.cypher.masking import UNPARSED_CHARACTERS_MAX, masked, masked_unparsed
from cluster_core.cypher.parser.fingerprints import fingerprint_of
from tests.cluster_core.single_node import single_node


@pytest.mark.parametrize(
    "text",
    [
        "ALTER CURRENT USER SET PASSWORD FROM 'zqxj' TO \"it's \\\" zqxj\"",
        "create user `a'b` set /* ' */ password /* zqxj */ 'zqxj' // zqxj",
        "CALL apoc.cypher.doIt(\"ALTER USER a SET PASSWORD 'zqxj'\", {})",
        "RETURN 'ALTER USER a SET PASSWORD ' + 'zqxj'",
        "LOAD CSV FROM 'https://ada:a zqxj@example.com/a.csv?token=zqxj' AS row RETURN row",
        "CALL apoc.cypher.run('LOAD CSV FROM \\'s3://a:zqxj@bucket/a?zqxj\\' AS r RETURN r', {})",
        "RETURN 1 // set password zqxj",
        "RETURN 'CREATE USER ' + $name + ' SET PASSWORD ' + 'zqxj'",
        "RETURN $start + '\\nSET\\nPASSWORD \\'zqxj\\''",
        "CALL apoc.cypher.doIt(\"CALL dbms.security.createUser('a', 'zqxj')\", {})",
        "CALL apoc.cypher.run('RETURN genai.vector.encode($a, $b, {token: \\'zqxj\\'})', {})",
        "CALL apoc.load.jsonParams($url, {Authorization: 'Bearer ' + 'zqxj'}, null)",
        "WITH {`X-Api-Key`: 'zqxj'} AS options RETURN shop.embed('text', options)",
        "RETURN 1 // from https://example.com/?zqxj",
    ],
)
def test_no_secret_remains(text):
    assert "zqxj" not in masked(text) + masked_unparsed(text)


@pytest.mark.parametrize(
    "text",
    [
        "CREATE USER a PASSWORD zqxj",
        "CALL dbms.security.createUser('app', 'zqxj', false)",
        "WITH 'zqxj' AS key RETURN genai.vector.encode('text', 'OpenAI', {token: key})",
        "RETURN decrypt($text, 'zqxj')",
        "CREATE DATABASE a OPTIONS {seedCredentials: 'zqxj'}",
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
    rest = " MATCH (p:`A Person` {name: 'Ada'}) RETURN p.salary"
    assert masked(prefix + rest).endswith(rest)
    assert fingerprint_of(prefix + rest).endswith(rest.lstrip().replace("'Ada'", "?"))


@pytest.mark.parametrize(
    "text",
    [
        "CREATE (:Task {title: 'Set password', note: 'set password for Ada', owner: 'helpdesk'})",
        "MATCH (password) SET password IS Old RETURN 'done'",
        "MERGE (:Word {token: 'the'})",
    ],
)
def test_ordinary_strings_stay(text):
    assert masked(text) == text


async def test_a_program_finds_its_transaction_by_text_and_parameters():
    text = (
        "SHOW TRANSACTIONS YIELD * WHERE 'https://example.com/a?page=2#b' <> "
        "apoc.convert.toJson({token: 'the'}) RETURN currentQuery, parameters"
    )
    parameters = {"url": "https://example.com/a?page=2", "jobToken": "job-7"}
    async with single_node(ClusterConfig(partition_count=1)) as server:
        assert (await server.execute_cypher(text, parameters)).rows == [[text, parameters]]
        commented = await server.execute_cypher(f"/* set password zqxj */ {text}")
    assert commented.rows == [[f"/* set password*******/ {text}", {}]]


@pytest.mark.parametrize("mask", [masked, masked_unparsed])
@pytest.mark.parametrize("preamble", ["CYPHER 25", "EXPLAIN cypher 4.4"])
def test_the_language_version_is_no_literal(mask, preamble):
    assert mask(f"{preamble} RETURN 25", literals=True) == f"{preamble} RETURN ******"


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


def test_a_failed_statement_keeps_its_strings_if_all_its_calls_are_defined():
    is_defined = {"shop.find", "size"}.__contains__
    text = "CALL shop.find('zqxj') RETURN size('a', 'b')"
    assert masked_unparsed(text, is_defined=is_defined) == text
    for secret in (f"{text}, other.size(1)", "CALL shop.find({token: 'zqxj'}) RETRN"):
        assert "zqxj" not in masked_unparsed(secret, is_defined=is_defined)
