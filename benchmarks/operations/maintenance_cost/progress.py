"""Progress of the steps that run no command: what the server reports, as an operator would ask."""

import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Final

from benchmarks.harness.command import say
from kotoba_client import Client, KotobaError

__all__ = ["index_builds", "replica_moves", "showing"]

EVERY_S: Final = 5.0


@contextmanager
def showing(url: str, lines: Callable[[Client], Iterator[str]]) -> Iterator[None]:
    """Print ``lines`` periodically while the block runs."""
    has_ended = threading.Event()

    def poll() -> None:
        while not has_ended.wait(EVERY_S):
            with suppress(KotobaError), Client(url) as client:  # it may lack a leader for a moment
                for line in lines(client):
                    say(line)

    (poller := threading.Thread(target=poll)).start()
    try:
        yield
    finally:
        has_ended.set()
        poller.join()


def index_builds(client: Client) -> Iterator[str]:
    rows = client.cypher("SHOW TRANSACTIONS YIELD statusDetails").rows
    return (str(details) for (details,) in rows if details)


def replica_moves(client: Client) -> Iterator[str]:
    status = client.request("GET", "/v1/rebalance")
    time_left = "" if (seconds := status["seconds_left"]) is None else f", {seconds:,.0f} s left"
    yield f"{status['replicas_left']} replicas to move{time_left}"
