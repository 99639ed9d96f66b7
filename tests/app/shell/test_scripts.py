"""Tests of the splitting of Cypher scripts into statements."""

from __future__ import annotations

import pytest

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
