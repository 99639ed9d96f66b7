"""``load_graph``: the bulk import where possible, and the client's two methods elsewhere."""

from collections.abc import Callable, Hashable, Sequence
from dataclasses import dataclass, field

from kotoba_client import Client, LoadIncomplete, LoadResult, RowFailure
from kotoba_client._sync.loading import ensure_unique_index
from kotoba_client.progress import Progress, reporting
from kotobadb._tables import EdgeTable, NodeTable, Tables

__all__ = ["GraphLoadResult", "load_tables"]


@dataclass
class GraphLoadResult(LoadResult):
    """The sums over all tables. The reason of each failure begins with the name of its table."""

    __module__ = "kotobadb"

    tables: dict[Hashable, LoadResult] = field(default_factory=dict)
    """The result of each table, under its key in ``nodes`` or ``edges``."""


def load_tables(
    db: Client, url: str, api_key: str, tables: Tables, progress: Progress
) -> GraphLoadResult:
    from kotobadb._bulk import Loaded, bulk_load  # it imports a good part of the server

    for label, key in dict.fromkeys((table.labels[0], table.key) for table in tables.nodes):
        ensure_unique_index(db, label, [key], db._timeout_s)
    all_tables: list[NodeTable | EdgeTable] = [*tables.nodes, *tables.edges]
    total, done = GraphLoadResult(), 0
    with reporting(progress, "graph", sum(len(table.frame) for table in all_tables)) as report:

        def advance(rows: int) -> None:
            nonlocal done
            if rows:
                report(done := done + rows)

        has_nodes = any(len(table.frame) for table in tables.nodes)
        is_quiet = progress is not True
        loaded = bulk_load(url, api_key, tables, advance, is_quiet=is_quiet) if has_nodes else None
        for at, table in enumerate(all_tables):
            result, left = loaded[at] if loaded else Loaded(LoadResult(), [])
            if positions := sorted(left) if loaded else range(len(table.frame)):
                _load_rows(db, table, positions, advance, result)
            _add(total, table, result)
    if total.failures:
        raise LoadIncomplete(total)
    return total


def _load_rows(
    db: Client,
    table: NodeTable | EdgeTable,
    positions: Sequence[int],
    advance: Callable[[int], None],
    result: LoadResult,
) -> None:
    """Load the rows at ``positions`` by one of the two methods, and count them in ``result``."""
    frame = table.frame if len(positions) == len(table.frame) else table.frame.take(positions)
    reported = 0

    def progress(done: int, _: int) -> None:
        nonlocal reported
        advance(done - reported)
        reported = done

    try:
        if isinstance(table, NodeTable):
            own = db.load_nodes(frame, table.labels, key=table.key, progress=progress)
        else:
            (source, target), (source_key, target_key) = table.columns, table.keys
            own = db.load_edges(
                *(frame, table.label),
                source=source,
                target=target,
                source_key=source_key,
                target_key=target_key,
                progress=progress,
            )
    except LoadIncomplete as error:
        own = error.result
    except BaseException as error:  # the advice of the two methods does not apply
        error.__notes__ = [f"The load ended within the {table.title}. Earlier tables are written."]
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
