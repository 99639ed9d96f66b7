"""Tests that the TCK runner fails a scenario on any deviation."""

from pathlib import Path
from typing import Final

import pytest

from tests.tck.__main__ import main

FEATURE: Final = '''
Feature: Ours
  Scenario: [1] A cat is made
    Given an empty graph
    When executing query:
      """
      CREATE p = (:Cat {lives: 9})-[:EATS]->() WITH p UNWIND [1, 2] AS n RETURN n, p
      """
    Then the result should be, in order:
      | n | p                                |
      | 1 | <(:Cat {lives: 9})-[:EATS]->()> |
      | 2 | <(:Cat {lives: 9})-[:EATS]->()> |
    And the side effects should be:
      | +nodes         | 2 |
      | +relationships | 1 |
      | +properties    | 1 |
      | +labels        | 1 |

  Scenario: [2] No cat is known
    Given any graph
    When executing query:
      """
      RETURN cat
      """
    Then a SyntaxError should be raised at compile time: UndefinedVariable
'''


@pytest.mark.parametrize(
    ("right", "wrong"),
    [
        ("", ""),
        ("| 1 | <", "| 1.0 | <"),
        ("[1, 2]", "[2, 1]"),
        ("| n |", "| m |"),
        ("-[:EATS]->()> ", "<-[:EATS]-()> "),
        ("| +labels        | 1 |", ""),
        ("SyntaxError", "TypeError"),
        ("compile time", "runtime"),
        ("UndefinedVariable", "UnknownFunction"),
        ("RETURN cat", "RETURN 1"),
    ],
)
def test_only_exact_matches_pass(tmp_path: Path, right: str, wrong: str) -> None:
    (tmp_path / "features").mkdir()
    (tmp_path / "features" / "Ours.feature").write_text(FEATURE.replace(right, wrong))
    assert main([str(tmp_path)]) == int(right != wrong)
