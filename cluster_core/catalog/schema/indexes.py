"""Index catalog: the property index definitions that the meta group replicates.

Creating and dropping an index are commands in the meta group's log. Every server has a replica of
that group, so the catalog is local everywhere. Each partition builds or clears its own part
(``index_backfill.py``). The meta leader collects their progress and advances a definition once
all have finished: BUILDING becomes READY, and a DROPPING definition is deleted.
"""

import asyncio
import logging
from collections.abc import Collection, Iterable, Sequence
from contextlib import suppress
from typing import Final

import msgspec

from cluster_core.catalog import journal
from cluster_core.catalog.meta_group import MetaGroup
from cluster_core.catalog.schema.index_cache import IndexCache
from cluster_core.catalog.schema.index_progress import ASKED_MAX, IndexProgress
from cluster_core.common.config import ClusterConfig, LimitConfig
from cluster_core.common.ports import DATA, Engine
from cluster_core.common.reports.status import IndexStatus
from cluster_core.common.scheduling.deadlines import Ticker
from cluster_core.common.scheduling.listeners import Listeners
from cluster_core.common.types import META_GROUP, NodeId, Timestamp
from cluster_core.errors import InvalidRequest, KotobaError, NotFound, TooLarge
from cluster_core.graph.indexes.definitions import (
    IndexDefinition,
    IndexState,
    SearchSchema,
    decode_definition,
    has_node_keys,
    is_constraint,
    name_of,
    properties_of,
    target_of,
    without_expiry,
)
from cluster_core.graph.model.cid import cid_text
from cluster_core.graph.model.values import Problem, invalid
from cluster_core.graph.requests.operations import CreateNode
from cluster_core.graph.requests.validation import check_operation
from cluster_core.replication.evaluation import Draft, Evaluation, read_definitions
from cluster_core.replication.messaging.methods import Codec, Method
from cluster_core.replication.replica import Replica
from cluster_core.replication.router import Router, confirm
from cluster_core.storage import keys

__all__ = [
    "APPLIED_POLL_S",
    "LAST_INDEX_STATE",
    "IndexTable",
    "checked_declaration",
    "declare_in",
    "declare_one",
    "drop_in",
    "path_of",
    "require_room_for",
]

log = logging.getLogger("kotoba.indexes")

ADVANCE_EVERY_S: Final = 0.1
"""Interval between progress polls while an index is changing, in case an announcement is lost."""

APPLIED_POLL_S: Final = 0.005

LAST_INDEX_STATE: Final = b"index-id"
"""Name of the meta group's state that holds the last index id assigned."""


class _TableRequest(msgspec.Struct, array_like=True, frozen=True):
    """Asks for the definitions on ``label``, or for all.

    The response is empty if the leader's catalog has this ``fingerprint``.
    """

    fingerprint: bytes = b""
    label: str | None = None


class _Change(msgspec.Struct, array_like=True, frozen=True):
    label: str
    property: str
    drop: bool = False
    unique: tuple[str, ...] = ()
    name: str = ""
    """Restricts a drop to an index with this name."""
    for_relationships: bool = False
    building: int | None = None
    """Restricts a drop to the index with this id, and to the time of its build."""
    kind: str = ""
    """Empty for a range index, whether it was declared for nodes or for relationships."""
    composite: tuple[str, ...] = ()
    property_type: str = ""
    search: SearchSchema | None = None

    def definition(self) -> IndexDefinition:
        """Return the index that this change is about, without id and time."""
        return IndexDefinition(
            0,
            self.label,
            self.property,
            IndexState.BUILDING,
            0,
            self.unique,
            self.name,
            self.for_relationships,
            kind=self.kind or "range",
            composite=self.composite,
            property_type=self.property_type,
            search=self.search,
        )

    def may_drop(self, index: IndexDefinition) -> bool:
        """Return False if ``index`` has replaced the one that the client meant to drop."""
        if self.building is not None:
            return index.id == self.building and index.state is IndexState.BUILDING
        is_equivalent = target_of(index) == target_of(self.definition())
        return not self.name or (is_equivalent and name_of(index) == self.name)


class _Changed(msgspec.Struct, array_like=True, frozen=True):
    """The response to a change. ``changed`` is False if the index already existed."""

    definition: IndexDefinition
    changed: bool


_CHANGE: Final = Method("index.change", _Change, _Changed)
_NEWEST: Final = Method(
    "index.table", Codec.optional(_TableRequest), Codec.optional(list[IndexDefinition])
)


class IndexTable:
    """Reads and changes the index catalog, and tracks the backfill across all partitions."""

    def __init__(
        self,
        meta: MetaGroup,
        router: Router,
        engine: Engine,
        config: ClusterConfig,
        database_name: str,
    ) -> None:
        self._meta = meta
        self._in_database = f" in the database {database_name}" if meta.database else ""
        self._router = router
        self._config = config
        self._engine = engine
        self.progress = IndexProgress(router, engine)
        self.constraint_changes: Final = Listeners[[IndexDefinition]]()
        """Notified when a constraint is declared, ready or dropped in the local catalog."""
        self._cache = IndexCache()
        self._cached: Replica | None = None
        self._changed: set[int] = set()
        meta.serve(_CHANGE, self._serve_change)
        meta.serve(_NEWEST, self._serve_table)

    # Local state.

    def cache(self) -> IndexCache:
        """Return the definitions in the local meta replica, for use in this turn."""
        replica, database = self._meta.replica, self._meta.database
        if replica is not self._cached:  # a snapshot replaces the replica
            self._cache, self._cached, self._changed = IndexCache(), replica, set()
            if replica is not None:
                self._cache = IndexCache(read_definitions(self._engine, META_GROUP, database))
                replica.catalogs.changed_indexes[database] = self._changed
        if self._changed:
            for index in sorted(self._changed):
                if value := self._engine.get(
                    DATA, keys.index_definition(META_GROUP, index, database)
                ):
                    self._cache.put(decode_definition(value))
                else:
                    self._cache.remove(index)
            self._changed.clear()
        return self._cache

    def note_applied(self, ids: Iterable[int]) -> None:
        """Notify the listeners that the local meta replica has changed these indexes."""
        for definition in map(self.cache().by_id.get, ids):
            if definition is not None and is_constraint(definition):
                self.constraint_changes.notify(definition)

    @property
    def has_replica(self) -> bool:
        """False while the local catalog is unreadable, and therefore appears empty."""
        return self._meta.replica is not None

    def known(self) -> tuple[IndexDefinition, ...]:
        """Return the local definitions, without the provisional ones.

        While there are none of those, it is the same object until they change.
        """
        cache = self.cache()
        return tuple(_committed(cache.all())) if cache.provisional else cache.all()

    def require_open(self) -> None:
        """Raise the refusal of the database's mode, as this server knows it."""
        if (mode := self._meta.mode()).name != "open":
            raise mode.refusal()

    def ready_on(self, labels: Iterable[str]) -> list[IndexDefinition]:
        """Return the indexes on ``labels`` that reads may use at or above their ``since``."""
        return [
            one
            for one in self.cache().on(labels)
            if one.state is IndexState.READY and one.builder is None
            if has_node_keys(one) or not is_constraint(one)
        ]

    def scannable_on(self, labels: Iterable[str]) -> list[IndexDefinition]:
        """As :meth:`ready_on`, without unique indexes, which have no order."""
        return [one for one in self.ready_on(labels) if not one.unique]

    async def unique(
        self, label: str, names: Collection[str], deadline: float
    ) -> IndexDefinition | None:
        """Return the unique index on ``label`` and ``names``, unless it is being dropped.

        Asks the meta leader if the index is not known to be ready here.
        """
        wanted = (label, tuple(sorted(names)))
        found = _unique_among(_committed(self.cache().on([label])), wanted)
        if found is None or found.state is not IndexState.READY:
            found = _unique_among(await self.newest(deadline, label), wanted)
        return found

    async def current(self, declared: IndexDefinition, deadline: float) -> IndexDefinition | None:
        """Return the meta leader's definition of an index, or None if it has been dropped."""
        on_label = await self._newest(deadline, declared.label)
        alive = (one for one in on_label if one.state < IndexState.DROPPING)
        return next((one for one in alive if one.id == declared.id), None)

    async def search_named(self, name: str, deadline: float) -> IndexDefinition | None:
        """Return a search index. One that only the leader knows is awaited in the local catalog."""
        while (found := self.cache().searches.get(name)) is None:
            if name not in IndexCache(await self.newest(deadline, "")).searches:
                return None
            await asyncio.sleep(APPLIED_POLL_S)
        return found

    # Client requests.

    async def declare(
        self,
        label: str,
        names: Collection[str],
        deadline: float,
        *,
        unique: bool = False,
        name: str = "",
        for_relationships: bool = False,
        kind: str = "",
        property_type: str = "",
        search: SearchSchema | None = None,
    ) -> tuple[IndexDefinition, bool]:
        """Declare an index and start its backfill. Returns its definition, and whether it is new.
        If the same index or one with this ``name`` exists, that is returned and nothing changes.
        Without ``kind`` it is a range index on one property, for nodes and relationships alike.

        Raises InvalidRequest for names that no entity can have, and TooLarge at ``indexes_max``.
        """
        self._meta.value_gate.check_type(property_type)
        change = msgspec.structs.replace(
            checked_declaration(label, names, self._config.limits, unique, kind, search),
            name=name,
            for_relationships=for_relationships,
            property_type=property_type,
        )
        changed = await self._change(change, deadline)
        return changed.definition, changed.changed

    async def drop(
        self,
        label: str,
        names: Collection[str],
        deadline: float,
        *,
        unique: bool = False,
        name: str = "",
        for_relationships: bool = False,
        kind: str = "",
        search: SearchSchema | None = None,
        wait: bool = False,
    ) -> IndexStatus:
        """Drop an index: queries stop using it, and its entries are deleted. Raises NotFound.

        With ``name``, an equivalent index that has replaced the named one is left alone.
        With ``wait``, the cluster gets a few seconds to stop using a constraint or search index.
        """
        change = msgspec.structs.replace(
            _named(label, names, unique, kind, search),
            drop=True,
            name=name,
            for_relationships=for_relationships,
        )
        dropped = (await self._change(change, deadline)).definition
        if wait:
            await self.await_end(dropped, deadline)
        return self.progress.status(dropped)

    async def await_end(self, dropped: IndexDefinition, deadline: float) -> None:
        """Wait for the servers too, because statements check constraints in the local catalog."""
        if is_constraint(dropped):
            await asyncio.gather(
                self.progress.await_lifted(dropped.id, deadline),
                self.progress.await_forgotten(dropped.id, deadline),
            )
        elif dropped.search is not None:
            await self.progress.await_forgotten(dropped.id, deadline)

    async def cancel_build(self, index: IndexDefinition, deadline: float) -> None:
        """Drop ``index`` if it is still being built, and wait as :meth:`drop` does."""
        change = msgspec.structs.replace(
            _named(index.label, properties_of(index), bool(index.unique), index.kind),
            drop=True,
            for_relationships=index.for_relationships,
            building=index.id,
        )
        with suppress(NotFound):
            await self._change(change, deadline)
            await self.await_end(index, deadline)

    async def status(self, definition: IndexDefinition) -> IndexStatus:
        (status,) = await self.progress.statuses([definition])
        return status

    async def declared(self, deadline: float) -> list[tuple[IndexDefinition, IndexStatus]]:
        """Return every definition with its status, sorted by label and property."""
        found = sorted(await self.newest(deadline), key=lambda it: (it.label, it.property, it.id))
        return list(zip(found, await self.progress.statuses(found), strict=True))

    async def newest(self, deadline: float, label: str | None = None) -> Sequence[IndexDefinition]:
        """Return the definitions on ``label``, or all, as the meta leader has them.

        The provisional ones are left out.
        """
        return _committed(await self._newest(deadline, label))

    async def _newest(self, deadline: float, label: str | None) -> Sequence[IndexDefinition]:
        """They are transferred only if the local ones differ."""
        cache = self.cache()
        local = cache.all() if label is None else cache.on([label])
        request = _TableRequest(cache.fingerprint, label)
        answer = await self._meta.ask(_NEWEST, request, deadline)
        if answer is None:
            return local
        return [one for one in answer if label in (None, one.label)]

    async def require_no_duplicates(self, index: IndexDefinition) -> None:
        """Raise InvalidRequest, with examples, if the index has duplicates."""
        duplicates = (await self.progress.duplicates([index])).get(index.id)
        if duplicates:
            pairs = "; ".join(" and ".join(map(cid_text, pair)) for pair in duplicates[:3])
            why = f"nodes have the same {' and '.join(index.unique)}, and the index is not ready: "
            raise invalid([{"where": "key", "why": why + pairs}])

    async def _change(self, change: _Change, deadline: float) -> _Changed:
        return await self._meta.ask(_CHANGE, change, deadline)

    # At the meta leader.

    async def _serve_change(self, peer: NodeId, change: _Change) -> _Changed:
        replica, evaluation = self._meta.leading()
        if evaluation.mode.name != "open":
            raise evaluation.mode.refusal()
        model = change.definition()
        before = _declared(evaluation, model)
        if before is None and not change.unique and not change.kind:
            opposite = msgspec.structs.replace(model, for_relationships=not model.for_relationships)
            before = _declared(evaluation, opposite)
        if change.drop and (before is None or not change.may_drop(before)):
            await confirm(replica)
            kind = "unique index" if change.unique else "index"
            raise NotFound(f"there is no {kind} on {path_of(model)}")
        if before is not None and not change.drop:
            await confirm(replica)
            return _Changed(before, False)
        if before is None:
            try:
                require_room_for(len(evaluation.definitions) + 1, self._config.limits)
            except TooLarge:
                await confirm(replica)
                raise
        draft = self._meta.draft(replica)
        if before is None:
            definition = declare_one(draft, evaluation, model)
        else:
            draft.define(definition := _moved(before, IndexState.DROPPING, draft.timestamp))
        journal.record_indexes(draft, evaluation, before or definition, are_dropped=change.drop)
        await self._meta.propose(replica, draft)
        return _Changed(definition, True)

    async def _serve_table(
        self, peer: NodeId, request: _TableRequest | None
    ) -> list[IndexDefinition] | None:
        request = request or _TableRequest()
        replica, _ = self._meta.leading()
        await confirm(replica)
        cache = self.cache()
        if request.fingerprint == cache.fingerprint:
            return None
        return list(cache.all() if request.label is None else cache.on([request.label]))

    async def run(self) -> None:
        """Advance the definitions while this server leads the meta group, until cancelled."""
        looks, wakeup = Ticker(ADVANCE_EVERY_S), asyncio.Event()
        with self.progress.announcements.subscribe(wakeup.set):
            while True:
                try:
                    await self._advance()
                except KotobaError as error:
                    log.debug("advancing the indexes failed and will be retried: %s", error.detail)
                await looks.next_or(wakeup)

    async def _advance(self) -> None:
        """Poll the partitions and advance finished indexes."""
        replica = self._meta.replica
        if replica is None or replica.evaluation is None:
            return
        changing = list(self.cache().changing.values())
        for at in range(0, len(changing), ASKED_MAX):
            some = changing[at : at + ASKED_MAX]
            if finished := await self.progress.finished(some):
                await self._move(some, finished)
            elif at + ASKED_MAX < len(changing):
                await asyncio.sleep(ADVANCE_EVERY_S)  # polling must not starve the backfill

    async def _move(self, asked: list[IndexDefinition], finished: dict[int, Timestamp]) -> None:
        replica, evaluation = self._meta.leading()
        draft = self._meta.draft(replica)
        for seen in asked:
            if seen.id not in finished or evaluation.definitions.get(seen.id) != seen:
                continue  # it may have been changed while the partitions were asked
            if seen.state is IndexState.BUILDING:
                draft.define(_moved(seen, IndexState.READY, finished[seen.id]))
                log.info("the index on %s is ready%s", path_of(seen), self._in_database)
            else:
                draft.undefine(seen.id)
        if draft:
            await self._meta.propose(replica, draft)


def require_room_for(count: int, limits: LimitConfig) -> None:
    """Raise TooLarge unless a cluster may have ``count`` indexes."""
    if count > limits.indexes_max:
        raise TooLarge(
            f"the database would have more than {limits.indexes_max:,} indexes and constraints; "
            "drop some, or raise the setting indexes_max",
            limit=limits.indexes_max,
        )


def declare_one(draft: Draft, evaluation: Evaluation, model: IndexDefinition) -> IndexDefinition:
    """Declare a client's new index as part of a meta group draft, and return it."""
    index = _next_id(draft, evaluation)
    definition = msgspec.structs.replace(
        model,
        id=index,
        state=IndexState.BUILDING,
        since=draft.timestamp,
        name=model.name or ("" if model.builder else _distinct_name(evaluation, model, index)),
        bulk_claims=has_node_keys(model),
    )
    draft.define(definition)
    return definition


def declare_in(
    draft: Draft, evaluation: Evaluation, *models: IndexDefinition
) -> tuple[IndexDefinition, ...]:
    """Declare indexes like ``models`` as part of a meta group draft, and return the new ones."""
    targets = {target_of(one): one for one in models}
    new = [one for one in targets.values() if _equivalent(evaluation, one) is None]
    if not new:
        return ()
    declared = tuple(
        msgspec.structs.replace(
            without_expiry(one),
            id=index,
            state=IndexState.BUILDING,
            since=draft.timestamp,
            bulk_claims=False,
        )
        for index, one in enumerate(new, _next_id(draft, evaluation, len(new)))
    )
    draft.define(*declared)
    return declared


def drop_in(draft: Draft, *definitions: IndexDefinition) -> None:
    """Drop declared indexes as part of a meta group draft."""
    draft.define(*(_moved(one, IndexState.DROPPING, draft.timestamp) for one in definitions))


def _next_id(draft: Draft, evaluation: Evaluation, count: int = 1) -> int:
    """Assign ``count`` consecutive ids, and return the first."""
    key = evaluation.state_key(LAST_INDEX_STATE)
    index = int.from_bytes(evaluation.plain(key) or b"", "big") + 1
    draft.put(key, (index + count - 1).to_bytes(4, "big"))
    return index


def _unique_among(
    definitions: Iterable[IndexDefinition], wanted: tuple[str, tuple[str, ...]]
) -> IndexDefinition | None:
    alive = [one for one in definitions if one.state < IndexState.DROPPING and has_node_keys(one)]
    return next((one for one in alive if (one.label, one.unique) == wanted), None)


def _committed(definitions: Iterable[IndexDefinition]) -> list[IndexDefinition]:
    return [one for one in definitions if one.builder is None]


def checked_declaration(
    label: str,
    names: Collection[str],
    limits: LimitConfig,
    unique: bool,
    kind: str,
    search: SearchSchema | None,
) -> _Change:
    """Return the request for a new index. Raises InvalidRequest for impossible names."""
    if kind != "lookup":
        for one in (label,) if search is None else search.labels:
            _check_names(one, names, limits)
    return _named(label, names, unique, kind, search)


def _named(
    label: str, names: Collection[str], unique: bool, kind: str, search: SearchSchema | None = None
) -> _Change:
    """Build the change for an index on ``names``. Raises InvalidRequest."""
    if kind == "lookup":
        return _Change("", "", kind=kind)
    if not names or len(set(names)) < len(names):
        raise invalid([{"where": "properties", "why": "must be distinct and not empty"}])
    if search is not None:
        if len(set(search.labels)) < len(search.labels):
            raise invalid([{"where": "labels", "why": "must be distinct"}])
        return _Change("", "", kind=kind, composite=tuple(names), search=search)
    if len(names) > 1 and not (unique or kind):
        why = "an index is on one property, unless it is unique or created in Cypher"
        raise invalid([{"where": "properties", "why": why}])
    ordered = tuple(sorted(names) if unique else names)
    composite = tuple(names) if kind and len(names) > 1 else ()
    return _Change(
        label, ordered[0], unique=ordered if unique else (), kind=kind, composite=composite
    )


def path_of(index: IndexDefinition) -> str:
    """Return the display name, such as Person.email or Person.(country, number)."""
    if index.kind == "lookup":
        return "types" if index.for_relationships else "labels"
    names = ", ".join(properties_of(index))
    label = index.label if index.search is None else "|".join(index.search.labels)
    return f"{label}.{names if names == index.property else f'({names})'}"


def _check_names(label: str, names: Collection[str], limits: LimitConfig) -> None:
    """Raise InvalidRequest unless an entity may have this label and these property names."""
    try:
        check_operation(CreateNode((label,), dict.fromkeys(names)), limits)
    except InvalidRequest as error:
        fields = {"labels.0": "label", "properties": "property"}
        problems: list[Problem] = [
            {"where": fields.get(problem["where"], problem["where"]), "why": problem["why"]}
            for problem in error.extra["errors"]
        ]
        raise invalid(problems) from None


def _equivalent(evaluation: Evaluation, model: IndexDefinition) -> IndexDefinition | None:
    """Return the index that is equivalent to ``model``, unless it is being dropped."""
    target, declared = target_of(model), _committed(evaluation.maintained_on(model.label))
    return next((index for index in declared if target_of(index) == target), None)


def _declared(evaluation: Evaluation, model: IndexDefinition) -> IndexDefinition | None:
    """Return the equivalent index, or else the one with the same name."""
    named = evaluation.definitions.get(evaluation.index_names.get(model.name, 0))
    return _equivalent(evaluation, model) or named


def _distinct_name(evaluation: Evaluation, model: IndexDefinition, index: int) -> str:
    """Return a name for an unnamed index if its default name is in use, and otherwise none."""
    name = name_of(model)
    in_use = name in map(name_of, _committed(evaluation.maintained_on(model.label)))
    return f"{name}_{index}" if in_use or name in evaluation.index_names else ""


def _moved(definition: IndexDefinition, state: IndexState, since: Timestamp) -> IndexDefinition:
    return msgspec.structs.replace(definition, state=state, since=since)
