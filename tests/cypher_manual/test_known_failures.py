"""Tests that ``make manual`` accepts only the failures that the documentation explains."""

import pytest

from tests.cypher_manual.__main__ import main
from tests.cypher_manual.known_failures import KNOWN_FAILURES, documented_subjects


def test_every_kind_of_failure_has_a_row_in_the_documentation():
    assert set(KNOWN_FAILURES) <= documented_subjects()


@pytest.mark.parametrize(
    ("statement", "exit_code", "line"),
    [
        ("MATCH (n) WHERE id(n) = 0 RETURN n", 0, "failed, Ids: 1"),
        ("MATCH (n) WHERE id(n) = RETURN n", 1, "failed, not a listed difference: 1"),
    ],
)
def test_only_an_unlisted_failure_fails_the_command(statement, exit_code, line, tmp_path, capsys):
    pages = tmp_path / "modules/ROOT/pages"
    pages.mkdir(parents=True)
    (pages / "operators-detail.adoc").write_text(f"[source, cypher]\n----\n{statement}\n----\n")
    assert main([str(tmp_path)]) == exit_code
    assert line in capsys.readouterr().out.splitlines()
