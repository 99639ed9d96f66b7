"""Instrumented server that timestamps each step of each write and saves them to FILE on exit.

``python -m benchmarks.writes.timeline.node FILE OPTIONS``

The methods are wrapped from outside, so production servers have no instrumentation overhead.
"""

import sys
from collections.abc import Callable, Iterable
from contextvars import ContextVar
from pathlib import Path
from time import monotonic_ns
from typing import Any

import msgspec

from benchmarks.writes.timeline.steps import Stamp
from cluster_core.raft import Ready
from cluster_core.raft.messages import Append, AppendReply, Entry, Message
from cluster_core.replication.evaluation import Draft
from cluster_core.replication.host import ReplicationHost
from cluster_core.replication.messaging.rpc import PeerRpc
from cluster_core.replication.replica import Replica
from kotoba_server.cli import server
from kotoba_server.http.protocol import BoundedHttp

_RECEIVED: ContextVar[int] = ContextVar("received", default=0)
_PROPOSED: ContextVar[tuple[int, int] | None] = ContextVar("proposed", default=None)


class _Notes:
    """Records timestamps. Each public method runs before a wrapped method, with its arguments."""

    def __init__(self) -> None:
        self.stamps: list[Stamp] = []
        self._reached: dict[tuple[str, int], int] = {}

    def received(self, *_: object) -> None:
        _RECEIVED.set(monotonic_ns())

    def proposed(self, replica: Replica, draft: Draft, *_: object) -> None:
        _PROPOSED.set((replica.group, draft.index))
        self.stamps.append(Stamp("received", replica.group, draft.index, _RECEIVED.get()))
        self._note("proposed", replica.group, [draft.index])

    def sent(self, _rpc: PeerRpc, _peer: str, messages: list[Message]) -> None:
        self._note_messages(messages, append="sent", reply="synced")

    def arrived(self, _host: ReplicationHost, _peer: str, messages: list[Message]) -> None:
        self._note_messages(messages, append="arrived", reply="acknowledged")

    def flushed(self, replica: Replica, ready: Ready) -> None:
        if replica.is_leader:
            self._note("applied", replica.group, _indexes(ready.committed))
        else:
            self._note("written", replica.group, _indexes(ready.entries))

    def answered(self, *_: object) -> None:
        if (proposed := _PROPOSED.get()) is not None:
            self._note("answered", proposed[0], proposed[1:])

    def _note_messages(self, messages: list[Message], *, append: str, reply: str) -> None:
        for message in messages:
            if isinstance(message, Append):
                self._note(append, message.group, _indexes(message.entries))
            elif isinstance(message, AppendReply) and not message.reject:
                before = self._reached.get((reply, message.group), 0)
                self._reached[reply, message.group] = max(before, message.index)
                self._note(reply, message.group, range(before + 1, message.index + 1))

    def _note(self, step: str, group: int, indexes: Iterable[int]) -> None:
        now = monotonic_ns()
        self.stamps += [Stamp(step, group, index, now) for index in indexes]


def _indexes(entries: Iterable[Entry]) -> list[int]:
    return [entry.index for entry in entries]


def _before(owner: type, name: str, note: Callable[..., None]) -> None:
    method = getattr(owner, name)

    def noting(*arguments: Any) -> Any:
        note(*arguments)
        return method(*arguments)

    setattr(owner, name, noting)


def main() -> None:
    file, notes = Path(sys.argv.pop(1)), _Notes()
    _before(BoundedHttp, "data_received", notes.received)
    _before(Replica, "propose", notes.proposed)
    _before(PeerRpc, "send_messages", notes.sent)
    _before(ReplicationHost, "on_messages", notes.arrived)
    _before(Replica, "finish_turn", notes.flushed)
    _before(BoundedHttp, "on_response_complete", notes.answered)
    try:
        server()
    finally:
        file.write_bytes(msgspec.msgpack.encode(notes.stamps))


if __name__ == "__main__":
    main()
