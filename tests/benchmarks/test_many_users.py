"""Tests the many-users benchmark at a small size."""

import pytest

from benchmarks.operations.many_users import main


@pytest.mark.full
@pytest.mark.process
def test_each_step_is_measured_at_both_sizes(capsys):
    main(users=1)
    header, _, *rows = capsys.readouterr().out.splitlines()
    assert header == "| CPU, s | 1 users | 10 users |"
    assert [row.count("|") for row in rows] == [4] * 3
