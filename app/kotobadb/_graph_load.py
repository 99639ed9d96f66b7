"""``load_graph``: the bulk import where possible, and the client's statements elsewhere."""

from collections.abc import Callable, Hashable, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import TYPE_CHECKING

from kotoba_client import Client, LoadIncomplete, LoadResult, RowFailure
from kotoba_client._sync.loading import ensure_unique_index, find_ends, load
from kotoba_client.array_values import Frame
from kotoba_client.progress import Progress, reporting
from kotoba_client.row_batches import End
from kotoba_client.row_operations import EdgeRows
from kotobadb._connection import OpenedConnection
from kotobadb._tables import EdgeTable, NodeTable, Tables

if TYPE_CHECKING:
    from kotobadb._bulk import Loaded

__all__ = ["GraphLoadResult", "load_tables"]


@dataclass
class GraphLoadResult(LoadResult):
    """The sums over all tables. The reason of each failure begins with the name of its table."""

    __module__ = "kotobadb"

    tables: dict[Hashable, LoadResult] = field(default_factory=dict)
    """The result of each table, under its key in ``nodes`` or ``edges``."""


def load_tables(
    db: Client, opened: OpenedConnection, tables: Tables, progress: Progress
) -> GraphLoadResult:
    """The caller holds the lock of :meth:`OpenedConnection.loading`."""
    # It imports a good part of the server.
    from kotobadb._bulk import Loaded, bulk_load, give_up_abandoned

    give_up_abandoned(db)
    for label, key in dict.fromkeys((table.labels[0], table.key) for table in tables.nodes):
        ensure_unique_index(db, label, [key], db._timeout_s)
    all_tables: list[NodeTable | EdgeTable] = [*tables.nodes, *tables.edges]
    done = 0
    with reporting(progress, "graph", sum(len(table.frame) for table in all_tables)) as report:

        def advance(rows: int) -> None:
            nonlocal done
            if rows:
                report(done := done + rows)

        has_nodes = any(len(table.frame) for table in tables.nodes)
        is_quiet = progress is not True
        in_bulk = bulk_load(opened, tables, advance, is_quiet=is_quiet) if has_nodes else None
        loaded = in_bulk or [Loaded(LoadResult(), list(range(len(it.frame)))) for it in all_tables]
        of_nodes, of_edges = loaded[: len(tables.nodes)], loaded[len(tables.nodes) :]
        for nodes, outcome in zip(tables.nodes, of_nodes, strict=True):
            upsert = partial(db.load_nodes, labels=nodes.labels, key=nodes.key)
            _load_rest(nodes, outcome, upsert, advance)
        edges = list(zip(tables.edges, of_edges, strict=True))
        _load_edges(db.using(consistency="strong"), edges, advance, was_empty=bool(in_bulk))
    total = GraphLoadResult()
    for table, outcome in zip(all_tables, loaded, strict=True):
        _add(total, table, outcome.result)
    if total.failures:
        raise LoadIncomplete(total)
    return total


def _load_edges(
    db: Client,
    tables: Sequence[tuple[EdgeTable, Loaded]],
    advance: Callable[[int], None],
    *,
    was_empty: bool,
) -> None:
    """Create the relationships that are left, except those that the graph had before the load."""
    if not any(outcome.left for _, outcome in tables):
        return
    from kotobadb._existing_edges import ExistingEdges  # it imports a part of the query engine

    existing, found_ends = ExistingEdges(db), []
    for table, (result, left) in tables:
        columns = list(zip(table.columns, table.keys, strict=True))
        found_ends.append(ends := find_ends(db, _rows(table, left), columns) if left else [])
        if left and not was_empty:
            skipped = existing.match(table, ends)
            left[:] = [position for position in left if position not in skipped]
            result.updated += len(skipped)
            advance(len(skipped))
    for (table, outcome), ends in zip(tables, found_ends, strict=True):
        _load_rest(table, outcome, partial(_create_edges, db, table.label, ends), advance)


def _create_edges(
    db: Client, label: str, ends: Sequence[End], frame: Frame, progress: Progress
) -> LoadResult:
    """Like ``load_edges``, with ends that are already found."""
    rows = EdgeRows(label, is_upsert=False)
    with reporting(progress, label, len(frame)) as report:
        return load(db._connection, frame, rows, report, None, db._timeout_s, key=(), ends=ends)


def _rows(table: NodeTable | EdgeTable, positions: Sequence[int]) -> Frame:
    return table.frame if len(positions) == len(table.frame) else table.frame.take(positions)


def _load_rest(
    table: NodeTable | EdgeTable,
    outcome: Loaded,
    write: Callable[..., LoadResult],
    advance: Callable[[int], None],
) -> None:
    """Write the rows that are left, and count them in the result."""
    result, positions, reported = outcome.result, sorted(outcome.left), 0
    if not positions:
        return

    def progress(done: int, _: int) -> None:
        nonlocal reported
        advance(done - reported)
        reported = done

    try:
        own = write(_rows(table, positions), progress=progress)
    except LoadIncomplete as error:
        own = error.result
    except BaseException as error:  # the advice of the client's methods does not apply
        error.__notes__ = [f"The load ended within the {table.title}. Repeat it to finish it."]
        raise
    result.created += own.created
    result.updated += own.updated
    result.failures += (RowFailure(positions[row], reason) for row, reason in own.failures)


def _add(total: GraphLoadResult, table: NodeTable | EdgeTable, result: LoadResult) -> None:
    result.failures.sort()
    total.tables[table.name] = result
    total.created += result.created
    total.updated += result.updated
    total.failures += (RowFailure(row, f"{table.title}: {why}") for row, why in result.failures)
