"""Single writes at a fixed rate, in a process that does not share the GIL with the timed reads."""

import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from multiprocessing import get_context
from multiprocessing.connection import Connection
from threading import Event
from typing import Final

from benchmarks.harness.cypher.database import TIMEOUT_MS, Http, Refused
from benchmarks.harness.cypher.statements import WRITE

__all__ = ["write", "writing"]

_WRITERS: Final = 16


def write(server: Http, customer: int) -> None:
    parameters = {"customer": customer, "now": time.time_ns() // 1_000}
    request = {"statement": WRITE, "parameters": parameters, "timeout_ms": TIMEOUT_MS}
    server.post("/v1/cypher", request)


@contextmanager
def writing(addresses: Sequence[str], per_s: int, customers: int) -> Iterator[list[bool]]:
    """Write through all servers. Afterwards, the yielded list says whether each write succeeded."""
    outcomes: list[bool] = []
    if not per_s:
        yield outcomes
        return
    context = get_context("spawn")
    ours, theirs = context.Pipe()
    process = context.Process(target=_run, args=(theirs, addresses, per_s, customers))
    with theirs:
        process.start()
    try:
        ours.recv()
        yield outcomes
        ours.send(None)
        outcomes += ours.recv()
    finally:
        ours.close()
        process.join()


def _run(parent: Connection, addresses: Sequence[str], per_s: int, customers: int) -> None:
    """Write until the parent sends a message or closes the pipe."""
    outcomes: list[bool] = []
    stopped, began = Event(), time.monotonic()

    def write_own(writer: int) -> None:
        own = range(1 + writer, customers, _WRITERS)  # disjoint, so writers never conflict
        with closing(Http(addresses[writer % len(addresses)])) as server:
            turn = 0
            while not stopped.wait(began + (turn * _WRITERS + writer) / per_s - time.monotonic()):
                try:
                    write(server, own[turn % len(own)])
                    outcomes.append(True)
                except Refused:
                    outcomes.append(False)
                turn += 1

    with ThreadPoolExecutor(_WRITERS) as pool:
        writers = [pool.submit(write_own, n) for n in range(_WRITERS)]
        try:
            parent.send(None)
            parent.recv()
        except EOFError:
            return
        finally:
            stopped.set()
    for writer in writers:
        writer.result()
    parent.send(outcomes)
