"""Tests that closing a generator of the Python client releases its socket and its tasks at once."""

import asyncio
import json
import subprocess
import sys
import threading
from collections.abc import Iterator
from contextlib import suppress

import pytest
from websockets.exceptions import ConnectionClosed
from websockets.sync.server import ServerConnection, serve

from kotoba_client import AsyncClient, CreateNode
from kotoba_client._async import bulk, events
from tests.clients.python.statuses import STATUS

EVENT = json.dumps({"type": "NodeFailed", "node_id": "node1", "at": "", "id": "1"})


@pytest.fixture
def address() -> Iterator[str]:
    """A server that sends events until the client leaves."""

    def status(socket: ServerConnection, request):
        return socket.respond(200, json.dumps(STATUS)) if request.path == "/v1/status" else None

    def send_events(socket: ServerConnection) -> None:
        with suppress(ConnectionClosed):
            while True:
                socket.send(EVENT)

    with serve(send_events, "127.0.0.1", 0, process_request=status) as server:
        thread = threading.Thread(target=server.serve_forever)
        thread.start()
        yield f"127.0.0.1:{server.socket.getsockname()[1]}"
    thread.join()


async def test_a_subscription_with_unread_events_closes_without_waiting(address, monkeypatch):
    sockets, receive = [], events.receive

    async def watched(socket, timeout_s):
        sockets.append(socket)
        return await receive(socket, timeout_s)

    monkeypatch.setattr(events, "receive", watched)
    async with AsyncClient(address) as db:
        subscription = db.events("NodeFailed")
        await anext(subscription)
        while sockets[0].transport.is_reading():  # noqa: ASYNC110
            await asyncio.sleep(0.01)
        closing = asyncio.create_task(subscription.aclose())
        for _ in range(20):
            await asyncio.sleep(0)
        assert closing.done()
        assert sockets[0].transport.is_closing()


ABANDONING = {
    "threads": """
with Client(address) as db:
    events = db.events("NodeFailed")
    next(events)
""",
    "threads, with an open client": """
events = Client(address).events("NodeFailed")
next(events)
""",
    "threads, after a failed ping": """
import kotoba_client._sync.events
kotoba_client._sync.events.PING_S = 0.05
with Client(address) as db:
    events = db.events("NodeFailed")
    next(events)
    (socket,) = db._connection.sockets
    socket.keepalive_thread.join()  # it ends when a ping goes unanswered
""",
    "asyncio": """
async def main():
    async with AsyncClient(address) as db:
        events = db.events("NodeFailed")
        await anext(events)
asyncio.run(main())
""",
}


@pytest.mark.slow
@pytest.mark.parametrize("program", ABANDONING.values(), ids=ABANDONING)
def test_a_program_that_abandons_a_subscription_exits_quietly(address, program):
    start = (
        "import asyncio, sys; from kotoba_client import AsyncClient, Client; _, address = sys.argv"
    )
    command = [sys.executable, "-c", start + program, address]
    ended = subprocess.run(command, capture_output=True, text=True, check=False)
    assert (ended.returncode, ended.stderr) == (0, "")


async def test_closing_the_client_closes_the_sockets_of_its_subscriptions(address):
    async with AsyncClient(address) as db:
        subscription = db.events("NodeFailed")
        await anext(subscription)
        (socket,) = db._connection.sockets
    assert socket.transport.is_closing()
    await subscription.aclose()


async def test_closing_a_bulk_write_cancels_its_batches(monkeypatch):
    answers = [["written"]]

    async def write_batch(*_):
        return answers.pop() if answers else await asyncio.Future()

    monkeypatch.setattr(bulk, "write_batch", write_batch)
    before = asyncio.all_tasks()
    async with AsyncClient("a:1") as db:
        outcomes = db.write_many([CreateNode()] * 3, batch_size=1)
        assert await anext(outcomes) == "written"
        assert len(asyncio.all_tasks() - before) == 2
        await outcomes.aclose()
        assert asyncio.all_tasks() == before
