"""Runs the benchmark of a graph beyond the cache's memory on little data."""

import pytest

from benchmarks.queries.beyond_memory import measure, report


@pytest.mark.slow
@pytest.mark.full
def test_every_statement_is_timed_in_every_setting(tmp_path):
    results = measure(tmp_path, 0.002, None, 1)
    assert results.embeddings_mib >= 4 * results.budget_mib > 0
    assert results.unlimited.keys() == results.limited.keys() == results.cold.keys()
    assert results.beside_embeddings.keys() < results.limited.keys()
    assert sum(line.startswith("|") for line in report(results)) == 2 + len(results.limited)
