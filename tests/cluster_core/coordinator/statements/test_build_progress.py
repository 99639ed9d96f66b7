"""Tests of the time left for index builds."""

from cluster_core.coordinator.statements.execution.services.build_progress import BuildProgress
from cluster_core.cypher.store import Index


def test_the_time_left_follows_the_observed_rate() -> None:
    progress = BuildProgress()

    def text(name: str, percent: float, now: float) -> str:
        index = Index("A", ("p",), False, name, state="building", population_percent=percent)
        return progress.describe([index], now)

    assert text("a", 20, 100) == "Building index a: 20.0%"
    assert text("a", 20, 110) == "Building index a: 20.0%"
    assert text("a", 30, 160) == "Building index a: 30.0%, about 7 min left"
    assert text("a", 10, 170) == "Building index a: 10.0%"
    assert text("b", 50, 230) == "Building index b: 50.0%"
    assert text("b", 51, 231) == "Building index b: 51.0%"
    assert progress.describe([], 240) == ""
