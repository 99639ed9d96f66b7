"""Unique constraint workload: clients contend for a few names, each a vertex's unique key.

Clients merge, create, rename, swap and delete vertices by name. Each operation reads or changes the
owner of a name, so each name's history is checked for linearizability against :class:`OwnerModel`.
"""

import asyncio
from collections.abc import Callable, Coroutine, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, Final

from cluster_core.errors import AlreadyExists, HasEdges, NotFound
from cluster_core.graph.evaluation.keyed_operations import (
    FindingOperation,
    MergeEdge,
    MergeNode,
    NodeKey,
)
from cluster_core.graph.model.cid import parse_cid
from cluster_core.graph.model.values import Value
from cluster_core.graph.requests.operations import CreateNode, DeleteNode, UpdateNode
from tests.simulation.checks.invariants.unique_ownership import ONLY
from tests.simulation.checks.linearizability import REJECTED, UNKNOWN, Rejected
from tests.simulation.clients.workload import Client, Unsure

__all__ = ["OwnerModel", "UniqueKeyClient"]

LABEL: Final = "Member"
FICKLE: Final = "Fickle"
"""A second label on every vertex. Its unique index is repeatedly created and dropped."""
NAMES: Final = [f"name{number}" for number in range(5)]

SOMEBODY: Final = b"?"
"""An owner whose identity is unknown, because its write got no response."""


@dataclass(frozen=True, slots=True)
class Merge:
    """A merge on the name. Returns the owner, and whether it was created."""


@dataclass(frozen=True, slots=True)
class Arrive:
    """An attempt to take the name. Returns the new owner, or Held with the existing one."""


@dataclass(frozen=True, slots=True)
class Leave:
    """A release of the name. Returns the previous owner, or None."""


@dataclass(frozen=True, slots=True)
class Exchange:
    """A swap with another name. Returns the previous owner and the new one."""


@dataclass(frozen=True, slots=True)
class Held:
    by: bytes


class OwnerModel:
    """The sequential model of one name. Its state is the owning vertex, or None."""

    def initial(self) -> bytes | None:
        return None

    def step(self, state: bytes | None, action: Any, output: Any) -> bytes | Rejected | None:
        if output is UNKNOWN:
            return self._unknown(state, action)
        match action, output:
            case Merge(), (owner, True):
                return owner if state is None else REJECTED
            case Merge(), (owner, False):
                return owner if _may_be(state, owner) else REJECTED
            case Arrive(), Held(owner):
                return owner if _may_be(state, owner) else REJECTED
            case Arrive(), owner:
                return owner if state is None else REJECTED
            case Leave(), None:
                return None if state is None else REJECTED
            case Leave(), owner:
                return None if _may_be(state, owner) else REJECTED
            case Exchange(), (before, after):
                return after if _may_be(state, before) else REJECTED
        raise AssertionError(f"{action} does not answer {output}")

    def _unknown(self, state: bytes | None, action: Any) -> bytes | Rejected | None:
        match action:
            case Merge():
                return SOMEBODY if state is None else state
            case Arrive():
                return SOMEBODY if state is None else REJECTED
            case Leave():
                return REJECTED if state is None else None
            case Exchange():
                return REJECTED if state is None else SOMEBODY
        raise AssertionError(action)


def _may_be(state: bytes | None, owner: bytes) -> bool:
    return state in (owner, SOMEBODY)


class UniqueKeyClient(Client):
    """Runs random operations by unique key. These clients share a separate history."""

    async def open(self) -> None:
        """Create some vertices and the unique index. Call this before the workload starts."""
        for name in NAMES[:3]:
            await self.create(name)
        await self._attempt(
            lambda cluster, timeout_ms: cluster.declare_index(
                LABEL, "name", unique=True, timeout_ms=timeout_ms
            )
        )
        while True:
            statuses, _ = await self._attempt(
                lambda cluster, timeout_ms: cluster.indexes(timeout_ms=timeout_ms)
            )
            if all(one.state == "ready" for one in statuses if one.unique):
                break
            await asyncio.sleep(0.1)
        for name in NAMES[:3]:
            await self.merge(name)

    async def _do_something(self) -> None:
        one, other = self.random.sample(NAMES, 2)
        kind = self.random.random()
        if kind < 0.35:
            await self.merge(one)
        elif kind < 0.45:
            await self.create(one)
        elif kind < 0.6:
            await self.rename(one, other)
        elif kind < 0.72:
            await self.delete_named(one)
        elif kind < 0.82:
            await self.swap(one, other)
        elif kind < 0.95:
            await self.link(one, other)
        else:
            await self.change_mind()

    async def merge(self, name: str) -> None:
        changes: dict[str, Value] = {"value": self.history.value()}
        merge = MergeNode(label=LABEL, key={"name": name}, labels=(FICKLE,), properties=changes)
        await self._record(
            self._write(FindingOperation(merge)),
            {name: Merge()},
            lambda result: {name: (result.digest, result.created)},
        )

    async def create(self, name: str) -> None:
        await self._record(
            self._write(CreateNode((LABEL, FICKLE), {"name": name})),
            {name: Arrive()},
            lambda result: {name: result.digest},
            held=name,
        )

    async def rename(self, one: str, other: str) -> None:
        await self._record(
            self._write(_named(UpdateNode(b"", {"name": other}), one)),
            {one: Leave(), other: Arrive()},
            lambda result: {one: result.digest, other: result.digest},
            held=other,
            missing=(one,),
        )

    async def delete_named(self, name: str) -> None:
        detach = self.random.random() < 0.7
        await self._record(
            self._write(_named(DeleteNode(b"", detach=detach), name)),
            {name: Leave()},
            lambda result: {name: result.digest},
            missing=(name,),
        )

    async def swap(self, one: str, other: str) -> None:
        both = [
            _named(UpdateNode(b"", {"name": other}), one),
            _named(UpdateNode(b"", {"name": one}), other),
        ]
        self._requests += 1
        key = f"{self.name}-{self._requests}"
        await self._record(
            self._attempt(
                lambda cluster, timeout_ms: cluster.execute_transaction(
                    both, idempotency_key=key, timeout_ms=timeout_ms
                )
            ),
            {one: Exchange(), other: Exchange()},
            lambda result: {
                one: tuple(answer.digest for answer in result.results),
                other: tuple(answer.digest for answer in reversed(result.results)),
            },
            missing=(one, other),
        )

    async def link(self, one: str, other: str) -> None:
        """Merge an edge. No owner changes, and ``UniqueOwnership`` checks for duplicate edges."""
        ends = {"source_cid": _key(one), "target_cid": _key(other)}
        merge = MergeEdge(label=ONLY, properties={"value": self.history.value()})
        with suppress(NotFound, Unsure):
            await self._write(FindingOperation(merge, ends))

    async def change_mind(self) -> None:
        """Create or drop the unique index on FICKLE. ``UniqueOwnership`` checks the result."""
        is_declared = self.random.random() < 0.6
        with suppress(NotFound, Unsure):
            await self._attempt(
                lambda cluster, timeout_ms: (
                    cluster.declare_index(FICKLE, "name", unique=True, timeout_ms=timeout_ms)
                    if is_declared
                    else cluster.drop_index(FICKLE, "name", unique=True, timeout_ms=timeout_ms)
                )
            )

    async def _record(
        self,
        asking: Coroutine[Any, Any, tuple[Any, str]],
        actions: Mapping[str, Any],
        outputs: Callable[[Any], Mapping[str, Any]],
        *,
        held: str = "",
        missing: Sequence[str] = (),
    ) -> None:
        """Await a request and record one event for each name that its outcome concerns.

        ``held`` is the name that may already be taken. ``missing`` lists the names that may have no
        owner, by operation index.
        """
        call, began, note = self.history.position(), self.world.loop.time(), ""
        try:
            result, note = await asking
        except Unsure:
            told: Mapping[str, Any] = dict.fromkeys(actions, UNKNOWN)
        except HasEdges:
            return
        except NotFound as error:
            name = missing[error.extra.get("index", 0)]
            actions, told = {name: Leave()}, {name: None}
        except AlreadyExists as error:
            if error.extra.get("label") == FICKLE and not held:
                return  # a dropped index may reject writes until all partitions know of the drop
            if not held:
                self.world.failures.append(f"{self.name} was refused: {error!r}")
                return
            told = {held: Held(parse_cid(error.extra["existing"]))}
        else:
            told = outputs(result)
        for name, output in told.items():
            self.history.add(self.name, name, actions[name], output, call, note or f"t={began:.3f}")
            self._note(began, note, f"{actions[name]} {name} -> {_some(output)}")


def _key(name: str) -> NodeKey:
    return NodeKey(LABEL, {"name": name})


def _named(operation: UpdateNode | DeleteNode, name: str) -> FindingOperation:
    return FindingOperation(operation, {"cid": _key(name)})


def _some(output: Any) -> str:
    return output[:4].hex() if isinstance(output, bytes) else str(output)
