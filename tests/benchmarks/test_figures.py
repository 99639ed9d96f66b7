"""Tests of the command that measures the benchmarks page."""

import platform

import pytest
import typer

from benchmarks import figures
from benchmarks.catalog import BENCHMARKS
from benchmarks.figures import PAGE, Measurement, measurements
from cluster_core.common.release import VERSION


def test_a_command_may_span_lines_and_quote_an_argument():
    page = "\n## Peers\n`python -m benchmarks.peer`\n## Reads\n`python -m\nbenchmarks.a 'b c'`"
    assert list(measurements(page)) == [("Reads", ["-m", "benchmarks.a", "b c"])]


def test_every_section_with_figures_has_a_command():
    page = PAGE.read_text()
    titles = {line[3:] for line in page.splitlines() if line.startswith("## ")}
    assert titles - {section for section, _ in measurements(page)} == {"Peers", "Other benchmarks"}


@pytest.mark.full
def test_every_command_of_the_page_has_valid_options():
    for _, (_, _, name, *options) in measurements(PAGE.read_text()):
        app = typer.Typer()
        app.command()(BENCHMARKS[name].load())
        assert typer.main.get_command(app).make_context(name, options).args == []


def test_a_failed_measurement_is_reported_and_the_others_still_run(capfd):
    chosen = [Measurement("A", ["-c", "exit(3)"]), Measurement("B", ["-c", "print(6 * 7, 'ms')"])]
    assert figures.run(chosen) == 1
    report = capfd.readouterr().out
    assert report.startswith(f"Kotoba {VERSION} (")
    assert f"Python {platform.python_version()}, 64 partitions" in report
    assert report.index("FAILED with status 3") < report.index("## B") < report.index("42 ms")


def test_an_unknown_section_is_refused_before_anything_runs():
    with pytest.raises(typer.BadParameter, match=r"'cipher' is not one of: .*cypher"):
        figures.main(only="Failover, Cipher")
