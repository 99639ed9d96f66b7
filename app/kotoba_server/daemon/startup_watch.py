"""Waits for a local cluster to start, for as long as its servers are alive and making progress.

No fixed time suits both an idle machine and a busy one, or a large data folder. A server that does
not answer yet makes progress by using CPU time or writing to its log. One that answers does both
even when it is stuck, so it makes progress only by giving a new reason for not being ready.
"""

import time
from collections.abc import Callable
from pathlib import Path
from typing import Final

from kotoba_server.daemon.dev_cluster import NO_ANSWER, ClusterFailed, LocalCluster, LocalNode

__all__ = ["POLL_S", "StartupWatch"]

POLL_S: Final = 0.05
_REPORT_S: Final = 10.0
_STALLED_S: Final = 120.0


class StartupWatch:
    """The caller polls, so that Ctrl-C can end the wait. ``report`` gets lines for the user."""

    def __init__(
        self,
        cluster: LocalCluster,
        report: Callable[[str], None],
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self._cluster, self._report, self._clock = cluster, report, clock
        self._began = self._reported_at = self._progressed_at = clock()
        self._waiting = [server for server in cluster.nodes.values() if server.expected]
        self._seen: set[tuple[str, object]] = set()

    @property
    def elapsed_s(self) -> float:
        return self._clock() - self._began

    def poll(self) -> bool:
        """Return True once all servers are ready. Raises ClusterFailed if one ends or all stall."""
        reasons = {server.node_id: self._cluster.why_unready(server) for server in self._waiting}
        now = self._clock()
        for server in self._waiting:
            reason = reasons[server.node_id]
            state = server.node_id, _activity(server) if reason == NO_ANSWER else reason
            if state not in self._seen:
                self._seen.add(state)
                self._progressed_at = now
        self._waiting = [server for server in self._waiting if reasons[server.node_id] is not None]
        if not self._waiting:
            return True
        if now - self._progressed_at > _STALLED_S:
            first = self._waiting[0]
            raise ClusterFailed(
                f"{first.node_id} is not ready, and has made no progress for {_STALLED_S:.0f} s: "
                f"{reasons[first.node_id]}\n{first.log_tail()}"
            )
        if now - self._reported_at >= _REPORT_S:
            self._reported_at = now
            states = (
                f"{name} is {'starting' if reason == NO_ANSWER else 'joining'}"
                for name, reason in reasons.items()
                if reason is not None
            )
            self._report(f"still waiting after {self.elapsed_s:.0f} s: {', '.join(states)}")
        return False


def _activity(server: LocalNode) -> tuple[str, ...]:
    """Return the last line of a server's log, and on Linux its user and system time."""
    assert server.process is not None
    try:
        fields = Path(f"/proc/{server.process.pid}/stat").read_text().rpartition(")")[2].split()
    except OSError:
        fields = []
    return server.log_tail(1), *fields[11:13]
