"""Write operators: ``CREATE``, ``SET``, ``REMOVE`` and ``DELETE``.

Each is eager: it consumes all of its input, and makes all of its changes before the next stage
sees a row.
"""

from dataclasses import dataclass, replace
from itertools import repeat
from operator import itemgetter
from typing import Final, NamedTuple, cast

from cluster_core.cypher.binder.bound_tree import Independence, NamedPath, NewNode, NewRelationship
from cluster_core.cypher.errors import CypherError, type_error
from cluster_core.cypher.functions.elements import properties_of
from cluster_core.cypher.parser.clauses import Change, SetLabels, SetProperties, SetProperty
from cluster_core.cypher.parser.expressions import Slot
from cluster_core.cypher.runtime.context import (
    PAUSE_AFTER,
    ExecutionContext,
    Row,
    Rows,
    elements_in,
    size_of,
)
from cluster_core.cypher.runtime.expressions.evaluators import Evaluator
from cluster_core.cypher.runtime.operators.column_writes import (
    are_plain,
    assign_all,
    create_all,
    is_worthwhile,
)
from cluster_core.cypher.runtime.operators.expand import make_paths
from cluster_core.cypher.runtime.operators.ordered_writes import WriteOrder
from cluster_core.cypher.runtime.pipeline import (
    Batches,
    BlockingStage,
    batched,
)
from cluster_core.cypher.semantics.dynamic_labels import label_names, relationship_type
from cluster_core.cypher.semantics.property_values import are_short, equals_nothing, stored
from cluster_core.cypher.store import Assignment, blind
from cluster_core.cypher.values import Datum, Element, Node, Path, kind_of
from cluster_core.errors import TooLarge
from cluster_core.graph.model.float_lists import is_vector
from cluster_core.graph.model.non_finite import has_nan
from cluster_core.graph.model.values import Value

_CHANGE_WORK: Final = 10
_KEYS_MAX: Final = 64
_UNEVALUATED: Final = object()


@dataclass(frozen=True, slots=True)
class PropertyMap(Evaluator):
    """A short map literal in a pattern. The write buffer accounts for its size."""

    keys: list[str]
    values: list[Evaluator]

    async def column(self, run: ExecutionContext, rows: Rows) -> list[Datum]:
        columns = [await value.column(run, rows) for value in self.values]
        return list(map(dict, map(zip, repeat(self.keys), zip(*columns, strict=True))))


@dataclass(frozen=True, slots=True)
class Creation:
    elements: list[tuple[NewNode | NewRelationship, Evaluator | None]]
    paths: list[NamedPath]
    merging: bool
    dynamic: dict[int, Evaluator]
    """Evaluates the list of an element's dynamic labels or type, by the element's slot."""

    async def apply(self, run: ExecutionContext, rows: Rows) -> None:
        for new, evaluator in self.elements:
            maps = await maps_of(evaluator, run, rows)
            is_checked = await are_plain(run, maps, nulls=not self.merging)
            names = self.dynamic.get(new.slot)
            by_columns = is_checked and names is None and is_worthwhile(rows)
            if by_columns and await create_all(run, new, rows, maps):
                continue
            for row, given in zip(rows, maps, strict=True):
                named = new if names is None else _named(new, await names.value(run, row))
                create(run, named, row, given if is_checked else self.checked(run, new, given))
                if run.work > PAUSE_AFTER:
                    await run.pause()
        await make_paths(self.paths, run, rows)

    async def check_types(self, run: ExecutionContext, row: Row) -> None:
        """Raise unless each dynamic relationship has one type. With none it would match any."""
        for new, _ in self.elements:
            if isinstance(new, NewRelationship) and new.dynamic:
                _named(new, await self.dynamic[new.slot].value(run, row))

    def checked(
        self, run: ExecutionContext, new: NewNode | NewRelationship, given: Datum
    ) -> dict[str, Value]:
        """Return ``given`` if a new element can have these properties."""
        try:
            properties = _storable(run, given, is_key=self.merging)
        except CypherError as error:
            raise _located(error, new) from None
        if self.merging and any(map(equals_nothing, properties.values())):
            key = next(key for key, value in properties.items() if equals_nothing(value))
            what = "NaN" if has_nan(properties[key]) else "null"
            message = (
                f"MERGE cannot match `{key[:100]}`, because its value is or contains {what}: "
                "skip such rows, or set the property with ON CREATE SET"
            )
            raise _located(CypherError("SemanticError", "MergeReadOwnWrites", message), new)
        return properties


def _named(new: NewNode | NewRelationship, values: list[Datum]) -> NewNode | NewRelationship:
    """Return ``new`` with the labels or the type that its dynamic terms have for one row."""
    try:
        if isinstance(new, NewNode):
            return replace(new, labels=new.labels + label_names(values))
        return replace(new, type=relationship_type(values))
    except CypherError as error:
        raise error.at(new.dynamic[0].start) from None


async def maps_of(evaluator: Evaluator | None, run: ExecutionContext, rows: Rows) -> list[Datum]:
    return [{}] * len(rows) if evaluator is None else await evaluator.column(run, rows)


def create(
    run: ExecutionContext, new: NewNode | NewRelationship, row: Row, properties: dict[str, Value]
) -> None:
    """Create an element, and bind it in ``row``."""
    run.work += _CHANGE_WORK + len(properties) // 2
    if isinstance(new, NewNode):
        row[new.slot] = run.store.create_node(new.labels, properties)
        return
    try:
        source, target = end_node(row[new.source]), end_node(row[new.target])
        row[new.slot] = run.store.create_relationship(new.type, source, target, properties)
    except CypherError as error:
        raise _located(error, new) from None


def end_node(value: Datum) -> Node:
    if type(value) is not Node:
        found = "null" if value is None else kind_of(value)
        error = type_error(f"both ends of a new relationship must be nodes, not {found}")
        raise error.coded("Statement.ArgumentError") if value is None else error
    return value


def _located(error: CypherError, new: NewNode | NewRelationship) -> CypherError:
    return error if new.properties is None else error.at(new.properties.start)


def _storable(
    run: ExecutionContext, properties: Datum, *, is_key: bool = False
) -> dict[str, Value]:
    """The items of a vector are left to the write buffer, unless it is first used as a key."""
    if type(properties) is not dict:
        found = "null" if properties is None else kind_of(properties)
        raise type_error(f"properties must be a map, not {found}")
    if are_short(properties.values()):
        run.work += len(properties) // 2
        return properties
    run.work += run.handle(properties) // 64
    return {
        key: it if not is_key and is_vector(it) else stored(it) for key, it in properties.items()
    }


class Setting(NamedTuple):
    change: Change
    subject: Evaluator
    key: Evaluator | str | None
    value: Evaluator | None
    """For labels, the list of the dynamic ones."""
    assignment: Assignment = blind
    """In the first item of a group, that of the whole group."""


def grouped(settings: list[Setting]) -> list[list[Setting]]:
    """Split the items of a ``SET`` into the groups that are evaluated together.

    As in Neo4j, consecutive property assignments to the same expression form a group, so
    ``SET n.a = n.b, n.b = n.a`` swaps. Any other item sees the writes before it. Grouping by
    expression, not by element, keeps ``SET a.x = a.x - 1, b.x = b.x + 1`` right when ``a = b``.
    """
    groups: list[list[Setting]] = []
    for setting in settings:
        match groups[-1][-1].change if groups else None, setting.change:
            case SetProperty(subject=before), SetProperty(subject=subject) if before == subject:
                groups[-1].append(setting)
            case _:
                groups.append([setting])
    return groups


@dataclass(frozen=True, slots=True)
class Settings:
    """The items of a ``SET``. Each row sees the earlier ones, so ``n.count + 1`` counts all."""

    groups: list[list[Setting]]
    slots: list[int]
    """The slots that the items reference. Their records are loaded for all rows at once."""
    independence: Independence | None = None
    """The condition under which each group may run for all rows before the next one starts."""
    write_orders: tuple[WriteOrder, ...] = ()
    """For each write group that the items belong to."""

    async def apply(self, run: ExecutionContext, rows: Rows) -> None:
        if not self.groups:
            return
        await self.load(run, rows)
        if not (is_worthwhile(rows) and self._are_independent(rows)):
            for row in rows:
                await self.apply_to(run, row)
            return
        for group in self.groups:
            passing = run.passing_bytes
            if (column := await _evaluated(group, run, rows)) is None:
                run.passing_bytes = passing
            if column is None or not await self._assign_all(group[0].change, run, rows, column):
                for row, value in zip(rows, column or repeat(_UNEVALUATED), strict=False):
                    await self.apply_to(run, row, [group], value)
            run.passing_bytes = passing

    def _are_independent(self, rows: Rows) -> bool:
        if self.independence is None:
            return False
        if self.independence == "always" and not self.write_orders:
            return True
        subjects = {cast("Slot", group[0].change.subject).index for group in self.groups}
        return all(len({id(row[slot]) for row in rows}) == len(rows) for slot in subjects)

    async def _assign_all(
        self, change: Change, run: ExecutionContext, rows: Rows, column: list[Datum]
    ) -> bool:
        subjects = list(map(itemgetter(cast("Slot", change.subject).index), rows))
        replaces = isinstance(change, SetProperties) and change.replace
        return await assign_all(run, rows, subjects, column, self.write_orders, replaces=replaces)

    async def load(self, run: ExecutionContext, rows: Rows) -> None:
        await run.load(row[slot] for slot in self.slots for row in rows)

    async def apply_to(
        self,
        run: ExecutionContext,
        row: Row,
        groups: list[list[Setting]] | None = None,
        value: Datum = _UNEVALUATED,
    ) -> None:
        passing = run.passing_bytes
        for group in groups or self.groups:
            try:
                await _set(group, run, row, self.write_orders, value)
            except CypherError as error:
                raise error.at(group[0].change.subject.start) from None
            run.work += _CHANGE_WORK
            if run.work > PAUSE_AFTER:
                await run.pause()
        run.passing_bytes = passing


async def _evaluated(group: list[Setting], run: ExecutionContext, rows: Rows) -> list[Datum] | None:
    """Return the map that each row assigns, or None if some row needs the checks of its own."""
    change, subject, _, value, _ = group[0]
    if isinstance(change, SetProperty):
        keys, values = [it.key for it in group], [it.value for it in group]
        if len(group) > _KEYS_MAX or None in values or set(map(type, keys)) != {str}:
            return None
        value = PropertyMap(cast("list[str]", keys), cast("list[Evaluator]", values))
    subjects = await subject.column(run, rows)
    are_live = all(isinstance(it, Element) and not it.deleted for it in subjects)
    if isinstance(change, SetLabels) or value is None or not are_live:
        return None
    try:
        return await value.column(run, rows)
    except CypherError, TooLarge:
        return None


async def _set(
    group: list[Setting],
    run: ExecutionContext,
    row: Row,
    orders: tuple[WriteOrder, ...],
    value: Datum,
) -> None:
    first = group[0]
    change, subject = first.change, await first.subject.value(run, row)
    if subject is None:
        return
    if not isinstance(subject, Node if isinstance(change, SetLabels) else Element):
        error = type_error(f"this SET or REMOVE cannot be applied to {kind_of(subject)}")
        raise error.coded("Statement.ArgumentError") if isinstance(change, SetProperty) else error
    if subject.properties is None:
        await run.load((subject,))
    if isinstance(change, SetLabels):
        assert isinstance(subject, Node)
        labels = change.labels
        if first.value is not None:
            labels = labels + label_names(await first.value.value(run, row))
        for order in orders:
            labels = order.labels(run, row, subject, labels, present=change.present)
        added, removed = (labels, ()) if change.present else ((), labels)
        run.store.set_labels(subject, add=added, remove=removed)
        return
    replaces = isinstance(change, SetProperties) and change.replace
    if isinstance(change, SetProperty) and value is _UNEVALUATED:
        properties = await _assigned(group, run, row)
    else:
        assert first.value is not None
        value = await first.value.value(run, row) if value is _UNEVALUATED else value
        if isinstance(value, Element):
            await run.load((value,))
            value = properties_of(value)
        properties = _storable(run, value)
    if subject.deleted:
        run.store.count_ignored(properties)
        return
    for order in orders:
        given = properties
        properties = order.properties(run, row, subject, given, replaces=replaces)
        maps = subject.current_properties(), given, properties
        order.count_write(run, row, subject, maps, replaces=replaces)
    intent = run.intent_of(first.assignment)
    if run.store.set_properties(subject, properties, replace=replaces, intent=intent):
        run.work += size_of(subject) // 128


async def _assigned(group: list[Setting], run: ExecutionContext, row: Row) -> dict[str, Value]:
    """Evaluate property assignments without writing. The last value for a key wins."""
    properties: dict[str, Value] = {}
    for change, _, name, evaluator, _ in group:
        assert name is not None
        try:
            value = None if evaluator is None else await evaluator.value(run, row)
            key = name if isinstance(name, str) else await name.value(run, row)
            if type(key) is not str:
                raise type_error("a property key must be a string")
            properties[key] = value if are_short((value,)) else _storable(run, {key: value})[key]
        except CypherError as error:
            raise error.at(change.subject.start) from None
    return properties


@dataclass(kw_only=True)
class OrderedStage(BlockingStage):
    """A blocking stage whose result depends on the order of its rows."""

    order_slot: int | None = None
    """In a :class:`~cluster_core.cypher.runtime.pipeline.BatchedSubplan`, its tag."""
    write_order: WriteOrder | None = None

    def restore_order(self) -> None:
        """Sort the rows by input row, since a scan or an expansion may have interleaved them.

        In a write group, also start its stamps.
        """
        if self.order_slot is not None:
            self.rows.sort(key=itemgetter(self.order_slot))
        if self.write_order is not None:
            self.write_order.begin(self.run)


@dataclass
class RestoreOrder(OrderedStage):
    async def finish(self) -> Batches:
        self.restore_order()
        for batch in batched(self.rows):
            yield batch


@dataclass
class Write(OrderedStage):
    """``CREATE``, ``SET`` and ``REMOVE``."""

    action: Creation | Settings

    async def finish(self) -> Batches:
        self.restore_order()
        for batch in batched(self.rows):
            passing = self.run.passing_bytes
            await self.action.apply(self.run, batch)
            self.run.passing_bytes = passing
        for batch in batched(self.rows):
            yield batch


@dataclass
class Delete(BlockingStage):
    targets: list[Evaluator]
    detach: bool

    async def finish(self) -> Batches:
        to_delete: dict[Element, None] = {}
        for batch in batched(self.rows):
            for target in self.targets:
                for value in await target.column(self.run, batch):
                    if isinstance(value, Element):
                        to_delete[value] = None
                        continue
                    await self.run.spend(self.run.handle(value) // 32)
                    to_delete.update(dict.fromkeys(_deletable(value)))
        await self.run.store.delete(to_delete, detach=self.detach)
        for batch in batched(self.rows):
            yield batch


def _deletable(value: Datum) -> list[Element]:
    for item in value if type(value) is list else (value,):
        if item is not None and not isinstance(item, Element | Path):
            raise type_error(f"DELETE takes nodes, relationships and paths, not {kind_of(item)}")
    return list(elements_in(value))
