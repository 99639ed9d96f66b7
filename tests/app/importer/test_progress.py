"""Tests of the progress display."""

import time

import pytest

from kotoba_server.importer.progress import Meter


def test_wait_messages_are_rate_limited(
    capsys: pytest.CaptureFixture[str],
) -> None:
    meter = Meter(None)
    for _ in range(3):
        meter.waiting("storage_full: no room")
    assert capsys.readouterr().err == "waiting for the cluster: storage_full: no room\n"


def test_comparing_huge_files_reports_progress(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    now = [0.0]
    monkeypatch.setattr(time, "monotonic", lambda: now[0])
    meter = Meter(None)
    meter.comparing(3_000)
    for _ in range(2):
        now[0] += 9.0
        meter.compared(1_000)
    assert capsys.readouterr().err == "comparing: 0:09 left\n"


def test_a_late_chunk_does_not_inflate_the_remaining_time(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    now = [0.0]
    monkeypatch.setattr(time, "monotonic", lambda: now[0])
    meter = Meter(None)
    meter.begin("edges.csv", 1_000.0)
    now[0] += 9.0
    meter.advance(900.0, 9)
    now[0] += 9.0
    meter.advance(100.0, 9)
    assert capsys.readouterr().err == "edges.csv: 18 rows, 1 rows/s, 0:02 left\n"


def test_no_progress_is_printed_before_work_begins(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    now = [0.0]
    monkeypatch.setattr(time, "monotonic", lambda: now[0])
    meter = Meter(None)
    meter.begin("backup", 64.0)
    now[0] += 9.0
    meter.advance(0.0, 0)
    assert capsys.readouterr().err == ""


def test_a_phase_of_long_steps_shows_its_time_instead_of_a_rate_of_zero(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    now = [0.0]
    monkeypatch.setattr(time, "monotonic", lambda: now[0])
    meter = Meter(None)
    meter.begin("checking", 64.0, unit="partitions")
    for done in (0, 8):
        now[0] += 60.0
        meter.advance(done, done)
    assert capsys.readouterr().err.splitlines() == [
        "checking: 1:00 so far, estimating the time left",
        "checking: 8 partitions, 14:00 left",
    ]


def test_a_revised_estimate_shows_the_time_left_again(monkeypatch, capsys):
    meter = Meter(None)
    meter.begin("backup", 1.0)
    meter.advance(1.0, 0)
    monkeypatch.setattr("kotoba_server.importer.progress._LINE_EVERY_S", 0)
    meter.revise(0.1)
    meter.advance(0.1, 5)
    assert capsys.readouterr().err.endswith(" left\n")
