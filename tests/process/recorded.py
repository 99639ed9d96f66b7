"""REST clients that record a history of their operations for the linearizability checker.

Each client is sequential, picks a random server for each attempt, and retries with the same
Idempotency-Key. The history is checked like those of the simulator.
"""

import asyncio
import contextlib
import itertools
import random
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

import httpx

from tests.simulation.checks import models
from tests.simulation.checks.linearizability import UNKNOWN, Operation, check

__all__ = ["OVERTIME_S", "Recorder"]

OVERTIME_S: Final = 120.0
"""The longest extension of a run whose history is too small, and of a final read."""
_ATTEMPT_S: Final = 1.5
_ATTEMPTS: Final = 6
_CROWD: Final = 8
"""All clients work on this many of the newest vertices, so that operations conflict."""


@dataclass(slots=True, eq=False)
class _Vertex:
    cid: str
    versions: list[str]
    gone: bool = False


class _Unsure(Exception):
    """The outcome is unknown: an attempt may have taken effect, or may do so later."""


class _NotExecuted(Exception):
    """Every attempt definitely had no effect."""


@dataclass(slots=True)
class Recorder:
    """Runs the clients and holds their shared history."""

    urls: Sequence[str]
    seed: int
    events: list[Operation] = field(default_factory=list)
    vertices: list[_Vertex] = field(default_factory=list)
    acknowledged: int = 0
    complaints: list[str] = field(default_factory=list)
    """Responses that no injected fault explains."""
    stopping: bool = False
    _positions: itertools.count[int] = field(default_factory=lambda: itertools.count(1))
    _values: itertools.count[int] = field(default_factory=lambda: itertools.count(1))

    async def run(self, clients: int) -> None:
        """Run the clients until ``stopping`` is set."""
        await asyncio.gather(*(_Client(self, f"client{n}").run() for n in range(clients)))

    def goal(self, seconds: float, writes: int) -> Callable[[], bool]:
        """Return a check that holds after ``seconds`` and more than ``writes`` acknowledgements.

        A random fault schedule can keep the majority down for all of ``seconds``. The check also
        holds after ``OVERTIME_S`` more, so the caller must assert the number of writes.
        """
        end = time.monotonic() + seconds
        return lambda: time.monotonic() > end + (0 if self.acknowledged > writes else OVERTIME_S)

    async def read_all(self, url: str) -> None:
        """Read every vertex once more from one server, which must respond."""
        auditor = _Client(self, "auditor", urls=[url])
        async with auditor.http:
            for vertex in self.vertices:
                deadline = time.monotonic() + OVERTIME_S  # a ready server may still be catching up
                while not await auditor.read(vertex):
                    assert time.monotonic() < deadline, f"{url} does not answer a strong read"

    def verdict(self) -> None:
        """Raises an AssertionError with the operations that cannot be explained."""
        assert not self.complaints, "\n".join(self.complaints)
        result = check(self.events, models.EntityModel())
        assert result.ok, f"seed {self.seed}: {result.report}"

    def begin(self) -> int:
        return next(self._positions)

    def value(self) -> int:
        return next(self._values)

    def add(self, client: str, vertex: str, action: Any, output: Any, call: int) -> None:
        returned = None if output is UNKNOWN else next(self._positions)
        self.events.append(
            Operation(
                client=client,
                key=vertex,
                action=action,
                output=output,
                call=call,
                returned=returned,
            )
        )


class _Client:
    def __init__(self, recorder: Recorder, name: str, urls: Sequence[str] | None = None) -> None:
        self.recorder = recorder
        self.name = name
        self.urls = urls or recorder.urls
        self.random = random.Random(f"{recorder.seed}/{name}")
        self.http = httpx.AsyncClient(timeout=_ATTEMPT_S, trust_env=False)
        self._requests = 0

    async def run(self) -> None:
        async with self.http:
            while not self.recorder.stopping:
                with contextlib.suppress(_NotExecuted):
                    await self._do_something()
                await asyncio.sleep(self.random.uniform(0, 0.04))

    async def _do_something(self) -> None:
        alive = [one for one in self.recorder.vertices if not one.gone][-_CROWD:]
        kind = self.random.random()
        if len(alive) < 3 or kind < 0.1:
            await self.create()
        elif kind < 0.5:
            await self.read(self.random.choice(alive + self.recorder.vertices[-_CROWD:]))
        elif kind < 0.95:
            await self.update(self.random.choice(alive))
        else:
            await self.delete(self.random.choice(alive))

    async def create(self) -> None:
        call, value = self.recorder.begin(), self.recorder.value()
        try:
            answer = await self._write(
                {"op": "create_node", "labels": ["Thing"], "properties": {"value": value}}
            )
        except _Unsure:
            return  # its CID is unknown, so no operation can refer to it
        document = answer.json()
        vertex = _Vertex(document["cid"], [document["version"]])
        self._done(vertex, models.Create(value), document["version"], call)
        self.recorder.vertices.append(vertex)

    async def update(self, vertex: _Vertex) -> None:
        call, value = self.recorder.begin(), self.recorder.value()
        expected = self.random.choice([None, None, *vertex.versions[-2:]])
        operation = {"op": "update_node", "cid": vertex.cid, "properties": {"value": value}}
        if expected is not None:
            operation["if_version"] = expected
        action = models.Update(value, None if expected is None else expected.encode())
        await self._change(vertex, action, operation, call)

    async def delete(self, vertex: _Vertex) -> None:
        call = self.recorder.begin()
        await self._change(vertex, models.Delete(), {"op": "delete_node", "cid": vertex.cid}, call)

    async def _change(
        self, vertex: _Vertex, action: Any, operation: dict[str, Any], call: int
    ) -> None:
        try:
            answer = await self._write(operation)
        except _Unsure:
            self.recorder.add(self.name, vertex.cid, action, UNKNOWN, call)
            return
        if answer.status_code == httpx.codes.NOT_FOUND:
            output: Any = models.Failed("not_found")
            self.recorder.add(self.name, vertex.cid, action, output, call)
        elif answer.status_code == httpx.codes.PRECONDITION_FAILED:
            self.recorder.add(self.name, vertex.cid, action, models.Failed("version"), call)
        else:
            self._done(vertex, action, answer.json()["version"], call)

    def _done(self, vertex: _Vertex, action: Any, version: str, call: int) -> None:
        self.recorder.acknowledged += 1
        if isinstance(action, models.Delete):
            vertex.gone = True
            self.recorder.add(self.name, vertex.cid, action, True, call)
        else:
            vertex.versions.append(version)
            self.recorder.add(self.name, vertex.cid, action, version.encode(), call)

    async def read(self, vertex: _Vertex) -> bool:
        call = self.recorder.begin()
        try:
            answer = await self._attempt("GET", f"/v1/nodes/{vertex.cid}", None, {})
        except _Unsure, _NotExecuted:
            return False
        output = None
        if answer.status_code != httpx.codes.NOT_FOUND:
            document = answer.json()
            output = (document["properties"]["value"], document["version"].encode())
        self.recorder.add(self.name, vertex.cid, models.Read(), output, call)
        return True

    async def _write(self, operation: dict[str, Any]) -> httpx.Response:
        self._requests += 1
        key = f"{self.recorder.seed}-{self.name}-{self._requests}"
        headers = {"Idempotency-Key": key}
        return await self._attempt("POST", "/v1/operations?forward=true", operation, headers)

    async def _attempt(
        self, method: str, path: str, body: Any, headers: dict[str, str]
    ) -> httpx.Response:
        unsure = False
        for attempt in range(_ATTEMPTS):
            url = self.random.choice(self.urls)
            try:
                answer = await self.http.request(method, url + path, json=body, headers=headers)
            except httpx.ConnectError:
                pass
            except httpx.HTTPError:
                unsure = True
            else:
                if answer.status_code < 500 and answer.status_code != httpx.codes.CONFLICT:
                    if answer.is_error and unsure:
                        raise _Unsure
                    return answer
                unsure = unsure or answer.status_code == httpx.codes.GATEWAY_TIMEOUT
                if answer.status_code == httpx.codes.INTERNAL_SERVER_ERROR:
                    self.recorder.complaints.append(f"{method} {path}: {answer.text}")
                    unsure = True
            await asyncio.sleep(self.random.uniform(0.01, 0.1) * (attempt + 1))
        if unsure:
            raise _Unsure
        raise _NotExecuted
