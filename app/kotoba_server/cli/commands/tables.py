"""Text output of the client: renders API responses as tables and lines."""

from collections.abc import Sequence
from typing import Any, Final

import orjson
from rich.cells import cell_len, set_cell_size
from rich.console import Console
from rich.segment import Segment, Segments
from rich.style import Style
from rich.table import Table
from rich.text import Text

from kotoba_client.temporal import KINDS
from kotoba_server.connection.database import cluster_program

__all__ = [
    "print_events_line",
    "print_result",
    "print_rows",
    "print_status",
    "print_usage",
    "size",
    "vector_text",
]

_STATE_STYLE: Final = {"active": "green", "suspected": "yellow", "failed": "red"}
_DISK_STYLE: Final = {"ok": "green", "nearly_full": "yellow"}
_ESCAPES: Final = str.maketrans({"\t": "\\t", "\n": "\\n", "\r": "\\r"})
_GAP: Final = 2
_VALUE_WIDTH: Final = 60
"""A longer value is cut in a table; --json shows all of it."""
_UNCUT: Final = 1_000
"""A console width that exceeds all our tables."""


def print_status(console: Console, status: dict[str, Any], health: dict[str, Any]) -> None:
    """Print the members, leaders, partitions and health of a cluster, as one server sees them."""
    partitions, membership = status["partitions"], status["membership"]
    healthy = health.get("is_healthy", False)
    console.print(
        Text.assemble(
            ("healthy" if healthy else "not healthy", "bold green" if healthy else "bold red"),
            f"  cluster {_short(status['cluster_id'] or 'not formed')}",
            f"  leader {status['leader'] or 'none'} (term {status['term']})",
            f"  seen by {status['node_id']} {status['version']}",
        )
    )
    for reason in health.get("reasons", []):
        console.print(Text(f"  {reason}", "red"))
    if status["mode"] != "open":
        console.print(Text(f"  {status['mode']}: it takes no writes", "yellow"))
    upgrade = status.get("upgrade")
    if upgrade and upgrade["waiting_for"]:
        old, new = upgrade["cluster_version"], upgrade["supported_version"]
        waiting = ", ".join(upgrade["waiting_for"])
        line = f"  upgrade from cluster version {old} to {new}: waiting for {waiting}"
        console.print(Text(line, "yellow"))
    cautions = status["cautions"]
    for caution in cautions:
        console.print(Text(f"  {status['node_id']}: {caution}", "yellow"), soft_wrap=True)
    if cautions or not healthy:
        console.print(f"  what to do: {cluster_program()} issues")
    console.print()
    nodes, replication = membership["nodes"], status["replication"]
    members = _members_table(nodes, replication, whole=True)
    unbound = console.options.update(max_width=_UNCUT)
    if console.measure(members, options=unbound).maximum > console.width:
        members = _members_table(nodes, replication, whole=False)
    _print_whole(console, members)
    console.print(
        f"\n{partitions['partition_count']} partitions of "
        f"{partitions['replication_factor']} replicas: "
        f"{partitions['without_leader']} without leader, "
        f"{partitions['under_replicated']} under-replicated, {partitions['moving']} moving"
    )
    storage = status["storage"]
    console.print(
        f"{status['node_id']}: {replication['operations_processed']:,} operations, "
        f"{replication['operations_failed']:,} failed, "
        f"{replication['total_queued_operations']:,} in flight"
    )
    used, free = storage["disk_bytes"], storage["disk_free_bytes"]
    space = f"{size(used)} used, {size(free)} free" if used or free else "the store is not open"
    console.print(f"{status['node_id']}: storage {storage['state']}, {space}")


def print_usage(console: Console, usage: dict[str, Any]) -> None:
    """Print the release, disk and memory of each server. Unknown figures stay empty."""
    table = Table(box=None, header_style="bold", padding=(0, 2, 0, 0))
    for name in ("server", "release", "disk"):
        table.add_column(name)
    for name in ("store", "free", "memory", "budget"):
        table.add_column(name, justify="right")
    for server in usage["servers"]:
        state = server["disk_state"]
        sizes = ("disk_bytes", "disk_free_bytes", "memory_bytes", "memory_budget_bytes")
        table.add_row(
            Text(server["node_id"]),
            Text(server["version"]),
            Text(state.replace("_", " "), _DISK_STYLE.get(state, "red")),
            *("" if server.get(name) is None else size(server[name]) for name in sizes),
        )
    console.print()
    _print_whole(console, table)
    if usage["unreachable"]:
        console.print(Text(f"no response from {', '.join(usage['unreachable'])}", "yellow"))


def _print_whole(console: Console, table: Table) -> None:
    """Print without truncation, because a cut address is useless. The terminal wraps the lines."""
    narrow, console.width = console.width, _UNCUT
    console.print(table)
    console.width = narrow


def _members_table(
    nodes: list[dict[str, Any]], replication: dict[str, Any], *, whole: bool
) -> Table:
    """Build the table. Unless ``whole``, omit columns that are equal for all servers."""
    lag = replication["replication_lag_ms"]
    table = Table(box=None, header_style="bold", padding=(0, 2, 0, 0))
    optional = [
        name for name in ("role", "zone") if whole or len({node[name] for node in nodes}) > 1
    ]
    for name in ("server", "address", "state", *optional):
        table.add_column(name)
    for name in ("leads", "replicas", "lag ms"):
        table.add_column(name, justify="right")
    for node in nodes:
        behind = lag.get(node["node_id"])
        table.add_row(
            node["node_id"],
            node["address"],
            Text(node["state"], _STATE_STYLE.get(node["state"], "")),
            *(node[name] or "" for name in optional),
            str(node["leads"]),
            str(node["replicas"]),
            "" if behind is None else f"{behind:.1f}",
        )
    return table


def print_result(
    console: Console, answer: dict[str, Any], columns: Sequence[str] = ()
) -> list[str]:
    """Print a query's rows as a table (two for a subgraph), followed by its statistics.

    Values of selected ``columns`` are not truncated. Returns the columns that no row has.
    """
    tables = _tables(answer["rows"])
    missing = set(columns)
    for rows in tables.values():
        flat = [_flat(row, chosen=columns) for row in rows]
        missing.difference_update(*flat)
        if rows:
            print_rows(console, flat, columns)
            console.print()
    statistics = answer.get("statistics", {})
    parts = [f"{len(rows)} {name}{'s' * (len(rows) != 1)}" for name, rows in tables.items()]
    if answer.get("truncated"):
        parts.append("more exist (a limit was reached)")
    if answer.get("cursor"):
        parts.append(f"cursor {answer['cursor']}")
    if "elapsed_ms" in statistics:
        parts.append(f"{statistics['elapsed_ms']:.1f} ms")
    if "scanned" in statistics:
        parts.append(f"{statistics['scanned']:,} scanned")
    if "partitions" in statistics:
        parts.append(f"{_count(statistics['partitions'])} partitions")
    console.print(Text(", ".join(parts), "dim"), soft_wrap=True)
    return sorted(missing) if answer["rows"] else []


def _tables(rows: list[dict[str, Any]]) -> dict[str, list[dict[str, Any]]]:
    """Return the tables to print, keyed by the noun for one of their rows."""
    if len(rows) != 1 or rows[0].keys() != {"nodes", "edges"}:
        return {"row": rows}
    nodes, edges = rows[0]["nodes"], rows[0]["edges"]
    names = {node["cid"]: _entity_name(node) for node in nodes}
    links = [
        {
            "source": names[edge["source_cid"]],
            "label": edge["label"],
            "target": names[edge["target_cid"]],
            "properties": edge["properties"],
        }
        for edge in edges
    ]
    return {"node": nodes, "edge": links}


def _count(value: Any) -> str:
    return str(len(value)) if isinstance(value, list) else str(value)


def print_rows(console: Console, rows: list[dict[str, str]], columns: Sequence[str]) -> None:
    """Print a table if it fits, else one block of lines per row, so that no value is split."""
    names = list(columns or dict.fromkeys(name for row in rows for name in row if row[name]))
    header = [name.translate(_ESCAPES) for name in names]
    cells = [[row.get(name, "").translate(_ESCAPES) for name in names] for row in rows]
    widths = [max(map(cell_len, column)) + _GAP for column in zip(header, *cells, strict=True)]
    bold, segments = Style(bold=True), []
    # Laid out here, because rich's Table takes half a millisecond per row.
    if sum(widths) <= console.width:
        for row, style in [(header, bold), *((row, None) for row in cells)]:
            segments += [Segment("".join(map(set_cell_size, row, widths)), style), Segment.line()]
    else:
        longest = max(map(cell_len, header), default=0) + _GAP
        labels = [Segment(set_cell_size(name, longest), bold) for name in header]
        for number, row in enumerate(cells):
            if number:
                segments.append(Segment.line())
            for label, value in zip(labels, row, strict=True):
                if value:
                    segments += [label, Segment(value + "\n")]
    console.print(Segments(segments), crop=False)


_HIDDEN: Final = frozenset({"version", "created_at", "updated_at"})


def _flat(row: dict[str, Any], prefix: str = "", chosen: Sequence[str] = ()) -> dict[str, str]:
    """Flatten a row, with a column for each property.

    Unless columns are ``chosen``, metadata is hidden and long values are truncated.
    """
    columns: dict[str, str] = {}
    cell = _text_of if chosen else _cell
    for name, value in row.items():
        if name in _HIDDEN and not chosen:
            continue
        if name == "properties":
            columns |= {prefix + key: cell(item) for key, item in value.items()}
        elif isinstance(value, dict) and "/" not in value:
            columns |= _flat(value, f"{prefix}{name}.", chosen)
        else:
            columns[prefix + name] = cell(value)
    return columns


def _cell(value: Any) -> str:
    text = _text_of(value)
    return text if len(text) <= _VALUE_WIDTH or text.startswith("bafy") else _cut(text)


def _text_of(value: Any) -> str:
    if value is None:
        return ""
    if isinstance(value, str):
        return value
    if isinstance(value, list):
        return ", ".join(_entity_name(item) for item in value)
    if isinstance(value, dict) and isinstance(value.get("/"), str):
        return str(value["/"])
    if isinstance(value, dict) and isinstance(typed := value.get("/"), dict):
        for name in typed.keys() & {*KINDS, "float", "uuid"}:
            return str(typed[name])
        if "point" in typed:
            fields = ", ".join(f"{name}: {number}" for name, number in typed["point"].items())
            return f"point({{{fields}}})"
        if "vector" in typed:
            return vector_text(typed["vector"])
    return orjson.dumps(value).decode()


def vector_text(vector: dict[str, Any]) -> str:
    """Format the content of a vector's JSON as the Cypher expression that builds it."""
    return f"vector({vector['values']}, {len(vector['values'])}, {vector['type']})"


def _entity_name(item: Any) -> str:
    """Return a short name for a list item, such as an entity of a path."""
    if not isinstance(item, dict):
        return item if isinstance(item, str) else orjson.dumps(item).decode()
    if "/" in item:
        return _text_of(item)
    properties = item.get("properties", {})
    return str(properties.get("name") or item.get("label") or item.get("cid") or item)


def _cut(text: str) -> str:
    return text[: _VALUE_WIDTH - 1] + "…"


def _short(text: str) -> str:
    return text if len(text) <= 12 else text[:12]


def size(count: float) -> str:
    """Format a number of bytes."""
    for unit in ("B", "KiB", "MiB", "GiB"):
        if count < 1024:
            return f"{count:.0f} {unit}" if unit == "B" else f"{count:.1f} {unit}"
        count /= 1024
    return f"{count:.1f} TiB"


_EVENT_STYLE: Final = {
    "NodeJoined": "green",
    "NodeRecovered": "green",
    "NodeSuspected": "yellow",
    "NodeFailed": "red",
    "NodeLeft": "yellow",
    "ConfigChanged": "yellow",
    "LeaderElected": "cyan",
    "StorageFull": "red",
    "ReplicaDiverged": "red",
    "ReplicaRebuilt": "green",
    "FollowChanged": "yellow",
    "RestoreChanged": "yellow",
    "CertificateRefused": "red",
    "BackupFinished": "green",
    "BackupFailed": "red",
}


def print_events_line(console: Console, event: dict[str, Any]) -> None:
    """Print an event as one line: time, type and the informative fields."""
    kind = event.get("type", "")
    when = event.get("at") or event.get("timestamp") or ""
    hidden = {"type", "at", "id", "timestamp"}
    if event.get("version") == event.get("cid"):
        hidden.add("version")
    rest = {k: v for k, v in event.items() if k not in hidden and v not in (None, [], "")}
    if entity := rest.pop("entity", None):
        rest |= {k: entity[k] for k in ("source_cid", "target_cid") if k in entity}
        rest |= entity["properties"]
    fields = "  ".join(f"{name}={_cell(value)}" for name, value in rest.items())
    line = Text.assemble(f"{when}  ", (f"{kind:<16}", _EVENT_STYLE.get(kind, "")), fields)
    console.print(line, soft_wrap=True)
