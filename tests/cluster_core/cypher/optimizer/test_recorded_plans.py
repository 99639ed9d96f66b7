"""Compares whole plans with those in ``plans/``, so that every change to one is reviewed."""

from difflib import unified_diff

import pytest

from tests.cluster_core.cypher.optimizer.record import COMMAND, FILES, current_texts


@pytest.mark.slow
def test_plans_are_as_recorded():
    assert FILES
    changes = "".join(
        line
        for file, text in current_texts().items()
        for line in unified_diff(
            file.read_text("utf-8").splitlines(True), text.splitlines(True), file.name, "planned"
        )
    )
    if changes:
        pytest.fail(f"{changes}\nIf these changes are intended, run {COMMAND}", pytrace=False)
