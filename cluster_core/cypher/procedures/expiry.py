"""``kotoba.expiry``: sets, removes and lists the expiry policies of a database."""

from operator import attrgetter
from typing import Final

from cluster_core.common.reports.metrics import ExpiryStatus
from cluster_core.cypher.errors import argument_error
from cluster_core.cypher.notifications import never_expiring
from cluster_core.cypher.procedures.arguments import option, present
from cluster_core.cypher.procedures.signatures import Invocation, Records, built_in
from cluster_core.cypher.requirements import Requirements
from cluster_core.cypher.schema.expiry import (
    DueElements,
    ValueRange,
    epoch_ms,
    instant,
    never_due_warning,
)
from cluster_core.cypher.store import Index
from cluster_core.cypher.values import Datum, Kind
from cluster_core.graph.indexes.definitions import EXPIRY_MS_MAX
from cluster_core.graph.model.temporal.types import DAY_NS, Duration

__all__ = ["TABLE"]


async def _index_to_change(call: Invocation, name: Datum) -> Index:
    """Index management alone must not allow deleting data."""
    call.store.authorize(Requirements(("read", "write")))
    present(name, "indexName")
    for index in await call.store.indexes():
        if index.name == name:
            return index
    raise argument_error(f"No such index `{name:.256}`. SHOW INDEXES lists them.")


def _milliseconds(after: Duration) -> int:
    if after.months:
        raise argument_error("`after` cannot have months or years, whose lengths vary: use days")
    after_ns = after.days * DAY_NS + after.time_ns
    if not 0 <= after_ns <= EXPIRY_MS_MAX * 10**6:
        raise argument_error("`after` cannot be negative, or longer than 1,000 years")
    return -(-after_ns // 10**6)


def _duration(milliseconds: int) -> Duration:
    days, nanos = divmod(milliseconds * 10**6, DAY_NS)
    return Duration(days=days, nanos=nanos)


def _widened_cutoffs(index: Index, due: DueElements, now_ms: int) -> list[Datum]:
    """Return the cutoffs of the types of which ``due`` deletes more than the index's policy."""
    if index.expires_after_ms is None or due.after_ms < index.expires_after_ms:
        return [*due.cutoffs(now_ms), *due.zoneless_cutoffs(now_ms)]
    return [] if index.expires_zoneless else [*due.zoneless_cutoffs(now_ms)]


async def _require_nothing_due(call: Invocation, due: DueElements, cutoffs: list[Datum]) -> None:
    program = await call.prepare(due.search(1))
    for cutoff in cutoffs:
        table = await call.run(program, call.store, {"cutoff": cutoff}, stream=False)
        for value, *_ in table.rows:
            example = f"one has `{due.key}` = {value}"
            if isinstance(value, int | float):
                date = instant(epoch_ms(value))
                example += f", which is {date}, since a number counts milliseconds, not seconds"
            raise argument_error(
                f"{'Relationships' if due.for_relationships else 'Nodes'} are already due: "
                f"{example}. To delete them, pass {{deleteExisting: true}} as the third argument."
            )


async def _warn_of_other_types(call: Invocation, due: DueElements) -> None:
    program = await call.prepare(due.sample())

    async def has_any(values: ValueRange) -> bool:
        return bool((await call.run(program, call.store, values._asdict(), stream=False)).rows)

    if types := await due.type_never_due(has_any):
        call.store.warn(never_expiring(never_due_warning(due.key, types)))


async def _set(call: Invocation, name: Datum, after: Datum, config: Datum) -> Records:
    index = await _index_to_change(call, name)
    after_ms = _milliseconds(present(after, "after"))
    if unknown := set(config or ()) - {"deleteExisting"}:
        raise argument_error(f"the only option is `deleteExisting`, not `{min(unknown):.256}`")
    if index.kind != "range" or len(index.properties) != 1:
        raise argument_error(f"expiry needs a range index on one property, which `{name}` is not")
    if index.state != "ready" and index.id > 0:  # else this transaction has created it
        raise argument_error(f"the index `{name}` is not online yet: CALL db.awaitIndexes() first")
    due = DueElements(index.label, index.properties[0], index.for_relationships, after_ms)
    widened = _widened_cutoffs(index, due, call.functions.now_ms)
    if widened and call.store.has_changes():
        raise argument_error(
            "a policy is checked on committed values: commit this transaction's writes first"
        )
    if not option(config, "deleteExisting", Kind.BOOLEAN, False):
        await _require_nothing_due(call, due, widened)
    await _warn_of_other_types(call, due)
    if widened or after_ms != index.expires_after_ms:
        await call.store.set_expiry(index, after_ms)
    return []


async def _remove(call: Invocation, name: Datum) -> Records:
    if (index := await _index_to_change(call, name)).expires_after_ms is not None:
        await call.store.set_expiry(index, None)
    return []


async def _list(call: Invocation) -> Records:
    indexes = [index for index in await call.store.indexes() if index.expires_after_ms is not None]
    statuses = await call.store.expiry_statuses() if indexes else {}
    records: list[list[Datum]] = []
    for index in sorted(indexes, key=attrgetter("name")):
        status = statuses.get(index.id) or ExpiryStatus()
        last_run = None if status.last_run_ms is None else instant(status.last_run_ms)
        after, overdue = _duration(index.expires_after_ms or 0), _duration(status.overdue_ms)
        warning = status.never_due or status.warning
        progress = [last_run, status.deleted, status.error, overdue, warning]
        records.append([index.name, after, *progress])
    return records


TABLE: Final = (
    built_in(
        "kotoba.expiry.set",
        {"indexName": Kind.STRING, "after": Kind.DURATION, "config": Kind.MAP},
        {},
        _set,
        "Has the elements of a range index deleted once their value plus a duration has passed.",
        {},
        writes=True,
        privilege="create_index",
    ),
    built_in(
        "kotoba.expiry.remove",
        {"indexName": Kind.STRING},
        {},
        _remove,
        "Ends the expiry policy of an index.",
        writes=True,
        privilege="drop_index",
    ),
    built_in(
        "kotoba.expiry.list",
        {},
        {
            "name": Kind.STRING,
            "after": Kind.DURATION,
            "lastRunAt": Kind.DATETIME,
            "deleted": Kind.INTEGER,
            "error": Kind.STRING,
            "overdue": Kind.DURATION,
            "warning": Kind.STRING,
        },
        _list,
        "Lists the expiry policies, with their progress.",
        also_needs=["show_index"],
    ),
)
