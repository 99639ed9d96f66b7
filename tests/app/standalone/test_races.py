"""Eight processes open one folder at once, while they and the server are killed at random.

``KOTOBA_OPEN_ROUNDS`` sets the number of rounds.
"""

import multiprocessing
import os
import random
import signal
import time
from contextlib import suppress

import pytest

import kotobadb
from tests.app.standalone.observed import servers_of
from tests.app.standalone.racer import open_and_write
from tests.seeds import reported_seed
from tests.waiting import eventually

pytestmark = [pytest.mark.process, pytest.mark.slow]

ROUNDS = int(os.environ.get("KOTOBA_OPEN_ROUNDS", "10"))
ROUNDS_PER_FOLDER = 10
"""The first round of each also races to create the folder."""


def play_round(chance, folder, ledger, number):
    processes = multiprocessing.get_context("forkserver")
    processes.set_forkserver_preload(["pytest", "kotobadb"])
    before = ledger.stat().st_size
    racers = [
        processes.Process(target=open_and_write, args=(folder, ledger, f"{number}-{place}", writes))
        for place, writes in enumerate(chance.choices(range(1, 12), k=8))
    ]
    for racer in racers:
        racer.start()
    if chance.random() < 0.6:  # among the writes or the stop; otherwise during the start
        eventually(lambda: ledger.stat().st_size > before, 120, "a write")
        time.sleep(chance.uniform(0, 0.3))
    else:
        time.sleep(chance.uniform(0, 1.5))
    victims = chance.sample(racers, chance.randint(0, 8))
    for victim in victims:
        victim.kill()
    servers = servers_of(folder) if chance.random() < 0.5 else []
    for server in servers:
        with suppress(ProcessLookupError):
            os.kill(server, signal.SIGKILL)
    for racer in racers:
        racer.join()
        assert racer.exitcode in (0, -signal.SIGKILL if racer in victims else 0)
    if chance.random() < 0.5:  # otherwise the next round may meet the stop
        eventually(lambda: not servers_of(folder), 120, "the stop")
    return len(servers)


@pytest.mark.timeout(60 * ROUNDS)
def test_no_acknowledged_write_is_lost_and_no_process_is_left(tmp_path):
    chance, writes, kills = random.Random(reported_seed()), 0, 0
    for first in range(0, ROUNDS, ROUNDS_PER_FOLDER):
        folder, ledger = tmp_path / f"graph{first}", tmp_path / f"ledger{first}"
        ledger.touch()
        for number in range(first, min(first + ROUNDS_PER_FOLDER, ROUNDS)):
            kills += play_round(chance, folder, ledger, number)
        with kotobadb.open(folder) as db:
            stored = [key for (key,) in db.cypher("MATCH (w:Write) RETURN w.key").rows]
        acknowledged = set(ledger.read_text().split())
        assert acknowledged <= set(stored)
        assert len(stored) == len(set(stored))
        assert servers_of(folder) == []
        writes += len(acknowledged)
        print(f"{number + 1} rounds: {writes} acknowledged writes, {kills} servers killed")
    assert writes
