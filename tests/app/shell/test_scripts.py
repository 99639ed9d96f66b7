"""Tests of the splitting of Cypher scripts into statements."""

import pytest

from kotoba_server.cli import run
from kotoba_server.cli.client import client_app
from kotoba_server.cli.shell.scripts import is_open, statements_in


def test_a_semicolon_ends_a_statement_unless_it_is_quoted_or_in_a_comment() -> None:
    script = """// it's the first; really
        RETURN 'a;\\';', "b;" AS `c;`; ;
        /* two;
        lines */ RETURN 2 // and; more
        ;RETURN 3
    """
    assert list(statements_in(script)) == [
        ("RETURN 'a;\\';', \"b;\" AS `c;`", 2),
        ("RETURN 2 // and; more\n        ", 4),
        ("RETURN 3", 5),
    ]
    assert not list(statements_in(" ; // nothing"))


@pytest.mark.parametrize("typed", ["RETURN 1", "RETURN 1; RETURN", "RETURN 'a;", "RETURN 1 /* ;"])
def test_the_prompt_waits_for_a_complete_statement(typed: str) -> None:
    assert is_open(typed)
    assert not is_open(f"{typed} */ '' ; // done".replace("'a;", "'a;'"))


@pytest.mark.parametrize(
    ("script", "texts"),
    [
        (":begin\r\nRETURN 1;\r\n:commit\r\n", [":begin", "RETURN 1", ":commit"]),
        (":begin; RETURN 1; :commit // done", [":begin", "RETURN 1", ":commit"]),
        ("MATCH (n\n:begin) RETURN n", ["MATCH (n\n:begin) RETURN n"]),
        (":param a => ['x;\n]',\n 2]\nRETURN 1", [":param a => ['x;\n]',\n 2]", "RETURN 1"]),
        (":param a=it's; http://b;\nRETURN 1", [":param a=it's; http://b", "RETURN 1"]),
        ("BEGIN\nCOMMIT\nSCHEMA AWAIT\n", [":begin", ":commit", "CALL db.awaitIndexes()"]),
    ],
)
def test_a_command_ends_with_its_line(script, texts):
    assert [statement.text for statement in statements_in(script)] == texts


def test_the_prompt_waits_only_for_the_brackets_of_a_command():
    assert is_open(":param {a: 1,")
    assert not is_open(":param {a: 1}")


@pytest.mark.parametrize("option", [[], ["--nodes"]])
def test_the_importer_names_the_command_for_a_script(option, capsys):
    assert run(client_app, "kotoba", ["import", *option, "my dump.cypher"]) == 2
    assert "run: kotoba cypher '@my dump.cypher'" in capsys.readouterr().err


def test_a_command_that_ends_a_transaction_also_ends_the_statement_before_it():
    script = "CREATE (n\n:commit\n)\n:commit\nRETURN 1 // done\n:rollback;"
    texts = [statement.text for statement in statements_in(script)]
    assert texts == ["CREATE (n\n:commit\n)", ":commit", "RETURN 1 // done", ":rollback"]


def test_a_semicolon_within_an_interpolated_string_ends_nothing():
    first = """RETURN s'a;{split(x, ';')[0]};{s"{ {k: "};"}.k }"}\\{;'"""
    assert [it.text for it in statements_in(f"{first}; RETURN 2")] == [first, "RETURN 2"]
    assert not is_open(f"{first};")
    assert all(is_open(first[:end]) for end in range(1, len(first)))
