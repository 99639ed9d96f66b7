"""``dev`` and the demo wait while their servers make progress. The clock is virtual."""

import os
import signal
import subprocess

import pytest

from kotoba_server.daemon.dev_cluster import ClusterFailed, LocalCluster
from kotoba_server.daemon.startup_watch import StartupWatch


class Start:
    """A cluster whose only server is a stopped process, which neither answers nor uses CPU."""

    def __init__(self, folder, process):
        self.cluster = LocalCluster(1, folder=folder)
        self.server = self.cluster.nodes["node1"]
        self.server.process, self.server.expected = process, True
        self.now, self.lines = 0, []
        self.watch = StartupWatch(self.cluster, self.lines.append, lambda: self.now)

    def poll_after(self, seconds):
        self.now += seconds
        return self.watch.poll()


@pytest.fixture
def start(tmp_path):
    with subprocess.Popen(["sleep", "600"]) as process:
        process.send_signal(signal.SIGSTOP)
        os.waitpid(process.pid, os.WUNTRACED)
        try:
            yield Start(tmp_path, process)
        finally:
            process.kill()


def test_a_slow_start_is_awaited_and_reported(start):
    assert not start.poll_after(1)
    for step in range(3):
        start.server.log.write_text(f"step {step}\n")
        assert not start.poll_after(100)
    answers = iter(["2 partitions have no leader", "1 partition has no leader", None])
    start.cluster.why_unready = lambda server: next(answers)
    assert [start.poll_after(100) for _ in range(3)] == [False, False, True]
    assert start.lines[0] == "still waiting after 101 s: node1 is starting"
    assert start.lines[-1] == "still waiting after 501 s: node1 is joining"


def test_a_silent_server_fails_the_start(start):
    assert not start.poll_after(1)
    with pytest.raises(ClusterFailed, match="no progress for 120 s: it does not answer"):
        start.poll_after(121)


def test_a_reason_that_recurs_is_no_progress(start):
    answers = iter(["no leader", "behind", "no leader"])
    start.cluster.why_unready = lambda server: next(answers)
    assert not start.poll_after(1)
    assert not start.poll_after(1)
    with pytest.raises(ClusterFailed, match="no progress for 120 s: no leader"):
        start.poll_after(121)


def test_a_server_that_ends_fails_the_start_at_once(start):
    start.server.log.write_text("the disk is full\n")
    start.server.process.kill()
    start.server.process.wait()
    with pytest.raises(ClusterFailed, match="node1 ended:\nthe disk is full"):
        start.poll_after(0)
