"""The rules that define a regression of a workload.

1. The subject takes less than twice the server's CPU time. The cheapest runs are compared, since
   noise and cold caches only add time.
2. No more of its operations fail, so a timeout or a refusal is no way to be cheap.
"""

from collections.abc import Callable
from typing import Final, NamedTuple

import httpx

from tests.oracle.database import Database
from tests.oracle.regressions.confirmation import Deviation
from tests.oracle.regressions.workloads import Workload
from tests.oracle.schedules import Batch

__all__ = ["Cost", "judge", "measure"]

_RATIO_MAX: Final = 2
_NOISE_S: Final = 0.01
"""A server's timers can take this much during any request."""
_TIMEOUT_S: Final = 60
_WIDTH: Final = 600


class Cost(NamedTuple):
    cpu_s: float
    failures: int = 0


def measure(
    database: Database, http: httpx.Client, cpu_s: Callable[[], float], workload: Workload
) -> Cost:
    """Run a workload on a new copy of its graph. ``cpu_s`` reads the server's clock."""
    database.reload(workload.graph)
    began = cpu_s()
    if isinstance(workload.action, Batch):
        path = f"/v1/operations/batch?timeout_ms={1000 * _TIMEOUT_S}"
        response = http.post(path, json=workload.action._asdict(), timeout=2 * _TIMEOUT_S)
        failures = response.raise_for_status().json()["failed"]
    else:
        failures = int(bool(database.commit(workload.action).error))
    return Cost(cpu_s() - began, failures)


def judge(workload: Workload, previous: list[Cost], subject: list[Cost]) -> list[Deviation]:
    if len(previous) < len(subject):
        return [Deviation("not compared yet", 0, ())]
    sent, before, after = str(workload.action)[:_WIDTH], min(previous), min(subject)
    failures = max(run.failures for run in previous)
    if failing := [run.failures for run in subject if run.failures > failures]:
        lines = [sent, f"  {max(failing)} failures instead of {failures}"]
        return [Deviation(f"failures: {workload.topic}", len(failing), lines)]
    limit_s = max(_RATIO_MAX * before.cpu_s, before.cpu_s + _NOISE_S)
    if after.cpu_s < limit_s or after.failures < before.failures:
        return []
    lines = [sent, f"  {1000 * after.cpu_s:.0f} ms instead of {1000 * before.cpu_s:.0f}"]
    return [Deviation(f"CPU time: {workload.topic}", len(subject), lines)]
