"""Tests the steady latency benchmark's schedule and reports, and runs it on a tiny graph."""

import gc
from contextlib import nullcontext
from pathlib import Path

import pytest
import typer

from benchmarks.availability import soak
from benchmarks.availability.interference.main import Result, main, measure, report
from benchmarks.harness.cpu_probe import LoopTime
from benchmarks.harness.cypher.database import Refused
from benchmarks.harness.cypher.probes import (
    PROBES,
    Bench,
    Mode,
    Probe,
    Sample,
    failures,
    send_on_schedule,
)
from benchmarks.harness.cypher.shop import generate, sizes
from benchmarks.harness.cypher.targets import kotoba
from benchmarks.harness.usage import PROC
from tests.prerequisites import missing


def test_a_stall_counts_against_every_request_that_it_delays() -> None:
    clock = iter([0.0, 10.0, 10.0, 10.0]).__next__
    samples = send_on_schedule("read", Probe("", per_s=1), len, lambda due: due < 3, clock)
    assert [sample.latency_ms // 1000 for sample in samples] == [9, 8, 7]


def test_the_report_has_ratios_to_idle_and_names_failures() -> None:
    idle = Result([Sample("read by key", 0, 2)], 1)
    busy = Result([Sample("read by key", 0, ms) for ms in range(1, 101)], 1)
    busy.samples.append(Sample("the load", 0, 0, "refused"))
    text = "\n".join(report({"idle": {"Ours": idle}, "gc": {"Ours": busy}}))
    assert "| gc | Ours | 1.0 | 50.0 (25.0) | no sample |" in text
    assert "| gc | Ours | 1.0 | 95.0 (47.5) | no sample |" in text
    assert text.endswith("Ours, gc, the load: 1 FAILED, the first with refused")


def test_the_soak_compares_the_last_sixth_with_the_second() -> None:
    windows = [
        soak.Window(n, {"disk": n}, [Sample("churn", n, n + 2)], LoopTime(1, 1), 1)
        for n in range(1, 7)
    ]
    assert set(soak.report(windows)) >= {
        "| disk, mean MiB | 1.0 | 2.0 | 3.0 | 4.0 | 5.0 | 6.0 | 3.00 |",
        "| churn, p95 ms | 3.0 | 4.0 | 5.0 | 6.0 | 7.0 | 8.0 | 2.00 |",
    }


@pytest.mark.parametrize(
    ("loop_s", "machine", "servers"), [(0.006, "1.50", "1.00"), (0.004, "1.00", "1.50")]
)
def test_the_soak_tells_a_slower_machine_from_busier_servers(loop_s, machine, servers) -> None:
    early = soak.Window(1, {}, [], LoopTime(0.004, 0.004), cores=0.4)
    late = soak.Window(2, {}, [], LoopTime(loop_s, loop_s), cores=0.6)
    rows = (line.strip("| ").split(" | ") for line in soak.report([early] * 3 + [late] * 3))
    ratios = {row[0]: row[-1] for row in rows}
    assert ratios["CPU probe, CPU ms"] == machine
    assert ratios["servers, probe loops a second"] == servers


@pytest.mark.parametrize("options", [{"only": "gc,none"}, {"baseline": Path("none")}], ids=str)
def test_a_wrong_option_is_refused(options) -> None:
    with pytest.raises(typer.BadParameter):
        main(**options)


@pytest.mark.slow
@pytest.mark.process
def test_probes_run_in_every_mode_and_churn_keeps_the_size_of_the_graph(tmp_path) -> None:
    if not PROC.is_dir():
        missing("linux")
    scale = 0.002
    with kotoba(tmp_path, generate(scale), servers=1, partitions=2) as target:
        for mode in Mode:
            samples = measure(Bench(target, scale, mode), "reports", 1).samples
            assert {(sample.probe, sample.error) for sample in samples} == {
                (name, "") for name in PROBES
            }
        windows = soak.soak(Bench(target, scale, Mode.AUTO_COMMIT), minutes=0.03)
        tickets = target.database.execute("MATCH (t:Ticket) RETURN count(t), min(t.number) > 1", {})
    assert not list(failures(sample for window in windows for sample in window.samples))
    assert all(windows[-1].sizes[part] > 0 for part in ("memtables", "search indexes", "memory"))
    assert any(min(window.cpu.values()) > 0 for window in windows)
    assert tickets == [[sizes(scale)["Customer"], True]]
    gc.collect()  # an unclosed session must fail this test, not a later one


@pytest.mark.slow
@pytest.mark.process
def test_exports_and_restores_can_be_repeated_beside_the_probes(tmp_path) -> None:
    scale, backups = 0.002, tmp_path / "backups"
    with kotoba(
        tmp_path, generate(scale), servers=1, partitions=2, backup_targets=backups
    ) as target:
        for load in 2 * ["export", "restore"]:
            result = measure(Bench(target, scale, Mode.HTTP), load, 0.01)
            assert (result.rounds, [*failures(result.samples)]) == (1, []), load


def test_a_failed_probe_fails_the_run(monkeypatch, capsys) -> None:
    def refuse(_text: str) -> None:
        raise Refused("overloaded")

    samples = list(send_on_schedule("two hops", Probe("", 1), refuse, lambda due: due < 2, float))
    monkeypatch.setattr(f"{main.__module__}.kotoba", lambda *_, **_options: nullcontext())
    monkeypatch.setattr(f"{main.__module__}.measure", lambda *_: Result(samples))
    with pytest.raises(typer.Exit) as raised:
        main(scale=0, only="idle", peers=False)
    assert raised.value.exit_code == 1
    assert "two hops: 2 FAILED, the first with Refused: overloaded" in capsys.readouterr().out
