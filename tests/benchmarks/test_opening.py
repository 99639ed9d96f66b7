"""Tests of the opening benchmark."""

import re
import sys
from pathlib import Path

import pytest

from benchmarks.operations.opening import (
    ATTACH,
    BASELINE,
    IMPORT,
    NEW,
    TEST_SERVER,
    Cost,
    main,
    report,
)


def test_a_ratio_compares_the_measurements_of_one_round():
    costs = {
        IMPORT: [Cost(1, 1, 0), Cost(4, 2, 0)],
        ATTACH: [Cost(2, 3, 0), Cost(4, 6, 0)],
        NEW: [Cost(9, 9, 1), Cost(9, 9, 3)],
        TEST_SERVER: [Cost(9, 0, 2), Cost(9, 0, 10)],
        BASELINE: [Cost(9, 0, 2), Cost(9, 0, 10)],
    }
    text = "\n".join(report(costs))
    assert f"| {IMPORT} | 2,500 | 1,500 |  |" in text
    assert "importing, elapsed: 1.50 (1.00 to 2.00)" in text
    assert "importing, CPU: 3.00" in text
    assert f"{NEW} against the baseline, server's CPU: 0.40 (0.30 to 0.50)" in text


@pytest.mark.full
@pytest.mark.process
@pytest.mark.timeout(600)
def test_only_the_first_opener_pays_for_a_server(capsys):
    main(rounds=1, baseline=Path(sys.executable).parent)
    output = capsys.readouterr().out
    server_cpu = dict(re.findall(r"(?m)^\| (.+?) \|.*\| ([\d,]*) \|$", output))
    assert server_cpu[NEW]
    assert server_cpu[BASELINE]
    assert not server_cpu[ATTACH]
    assert 0 < float(re.search(r"Kotoba, closed with one node: (\S+) MB", output)[1]) < 20
