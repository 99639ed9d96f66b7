"""Tests of the type grammar, of normalization, and of matching values against types."""

from itertools import combinations

import pytest

from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.parser.lexer import END, TOKENS_MAX
from cluster_core.cypher.parser.token_stream import TokenStream
from cluster_core.cypher.parser.types import type_spec
from cluster_core.cypher.semantics.type_specs import SIMPLE_NAMES, type_of
from cluster_core.errors import TooLarge


def parsed(text):
    tokens = TokenStream(text, TOKENS_MAX)
    spec = type_spec(tokens)
    assert (tokens.key, tokens.depth) == (END, 0)
    return spec


@pytest.mark.parametrize(
    ("text", "name"),
    [
        ("signed integer!", "INTEGER NOT NULL"),
        ("TIMESTAMP WITH TIME ZONE | TIME WITHOUT TIMEZONE", "LOCAL TIME | ZONED DATETIME"),
        ("ANY EDGE | VERTEX | POINT | VARCHAR", "STRING | POINT | NODE | RELATIONSHIP"),
        ("INT! ARRAY NOT NULL LIST", "LIST<LIST<INTEGER NOT NULL> NOT NULL>"),
        ("ANY<FLOAT! | BOOL!>", "BOOLEAN NOT NULL | FLOAT NOT NULL"),
        ("PATH | LIST<DATE> | MAP", "MAP | LIST<DATE> | PATH"),
        ("LIST<DATE!> | LIST<DATE | INT> | LIST<MAP>", "LIST<MAP> | LIST<INTEGER | DATE>"),
        ("LIST<ANY> | LIST<INT>", "LIST<ANY>"),
        ("DATE | ANY VALUE", "ANY"),
        ("PROPERTY VALUE | NODE | EDGE | MAP | PATH | LIST<ANY>", "ANY"),
        ("NULL NOT NULL", "NOTHING"),
        ("NOTHING | NULL", "NULL"),
        ("FLOAT! | NULL", "FLOAT"),
    ],
)
def test_a_type_is_normalized(text, name):
    assert str(parsed(text)) == name
    assert parsed(text) == parsed(name)


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ("DATE! | FLOAT", "all be nullable"),
        ("ANY<DATE | FLOAT> NOT NULL", "each of its types"),
        ("LIST", "expected `<`"),
        ("DATETIME", "expected a type"),
        ("LIST<" * 60 + "INT" + ">" * 60, "nested too deeply"),
        ("INT" + " LIST" * 60, "nested too deeply"),
    ],
    ids=lambda text: text[:30],
)
def test_an_invalid_type_is_refused(text, said):
    with pytest.raises(CypherError, match=said):
        parsed(text)


def test_the_size_of_a_union_is_limited():
    with pytest.raises(TooLarge, match="list types"):
        parsed(" | ".join(f"LIST<{'|'.join(it)}>" for it in combinations(SIMPLE_NAMES, 3)))


@pytest.mark.parametrize(
    ("text", "matching", "others"),
    [
        ("INTEGER", [1, None], [True, 1.0, "1", [1]]),
        ("ANY!", [0, [None], {}, b""], [None]),
        ("NOTHING", [], [None, 1, []]),
        ("LIST<NOTHING>", [[], None], [[None], [[]]]),
        ("LIST<INT> | LIST<STRING>", [[1, None], ["a"]], [[1, "a"], 1]),
        ("LIST<LIST<FLOAT!> | BOOL>", [[[0.5], True, None]], [[[None]], [0.5]]),
        ("PROPERTY VALUE", ["a", b"a", [1, 2], [], None], [{}, [[1]], [1, None], [1, "a"]]),
    ],
)
def test_a_type_matches_only_its_values(text, matching, others):
    assert list(filter(parsed(text).matches, matching + others)) == matching


@pytest.mark.parametrize(
    ("value", "name"),
    [
        (None, "NULL"),
        (b"", "BYTES NOT NULL"),
        ([], "LIST<NOTHING> NOT NULL"),
        ([None], "LIST<NULL> NOT NULL"),
        ([1, "a"], "LIST<STRING NOT NULL | INTEGER NOT NULL> NOT NULL"),
        ([[1], [], [2, None], None], "LIST<LIST<INTEGER>> NOT NULL"),
    ],
)
def test_a_value_has_its_most_precise_type(value, name):
    assert str(type_of(value)) == name
    assert type_of(value).matches(value)
