"""Formatting of Cypher results: literals, tables, query plans and error positions."""

import re
from collections.abc import Iterator
from typing import Any, Final

import orjson
from rich.console import Console
from rich.text import Text

from cluster_core.common.cypher_names import backticked
from kotoba_server.cli.commands.tables import print_rows, vector_text
from kotoba_server.cli.commands.views import table

__all__ = ["literal", "print_answer", "print_table", "quoted_name"]

_PLAIN_NAME: Final = re.compile(r"[^\W\d]\w*")
_COSTS: Final = ("scanned", "elapsed_ms", "consistency")
_MEASURES: Final = {
    "estimated_rows": "estimated",
    "rows": "rows",
    "scanned": "scanned",
    "time_ms": "ms",
    "execution": "on",
}


def print_table(console: Console, columns: list[str], rows: list[list[Any]]) -> None:
    if rows:
        cells = [dict(zip(columns, map(_cell, row), strict=True)) for row in rows]
        print_rows(console, cells, columns)
        console.print()


def print_answer(console: Console, answer: dict[str, Any], saved_rows: int = 0) -> None:
    """Print a response of ``POST /v1/cypher``, of which ``saved_rows`` were written before."""
    print_table(console, answer["columns"], rows := answer["rows"])
    if "plan" in answer:
        _print_plan(console, answer["plan"])
        console.print()
    console.print(Text(", ".join(_summary(answer, len(rows) + saved_rows)), "dim"), soft_wrap=True)


def _summary(answer: dict[str, Any], count: int) -> Iterator[str]:
    statistics = answer["statistics"]
    changes = {name: number for name, number in statistics.items() if name not in _COSTS and number}
    if "plan" in answer and answer["plan"]["rows"] is None:
        yield "not run"
    elif answer["columns"]:
        yield f"{count:,} row{'s' * (count != 1)}"
    elif not changes:
        yield "graph unchanged"
    for name, number in changes.items():
        what, _, how = name.replace("system_", "system ").partition("_")
        one = {"properties": "property", "indexes": "index"}.get(what, what[:-1])
        yield f"{number:,} {one if number == 1 else what} {how}".rstrip()
    yield f"{statistics['elapsed_ms']:.1f} ms"


def _print_plan(console: Console, plan: dict[str, Any]) -> None:
    steps = list(_steps(plan, "", ""))
    measures = [name for name in _MEASURES if any(step.get(name) is not None for _, step in steps)]
    titles = [_MEASURES[name] for name in measures]
    drawn = table("operator", "details", *titles, right=titles)
    drawn.columns[0].no_wrap = True
    for lines, step in steps:
        numbers = (_measure(name, step.get(name)) for name in measures)
        drawn.add_row(Text.assemble((lines, "dim"), step["name"]), step["details"], *numbers)
    console.print(drawn)


def _measure(name: str, value: float | str | None) -> str:
    if value is None or isinstance(value, str):
        return value or ""
    return f"{value:,.{2 if name == 'time_ms' else 0}f}"


def _steps(step: dict[str, Any], own: str, below: str) -> Iterator[tuple[str, dict[str, Any]]]:
    """Lay out the plan with rows flowing upwards: the first input is directly below its operator,
    and other inputs branch off. The pieces of a fragment are peers, so they all branch off.
    """
    yield own, step
    first, *others = step["children"] or (None,)
    for other in others:
        yield from _steps(other, f"{below}├─ ", f"{below}│  ")
    if first is not None and first["name"] == "Piece":
        yield from _steps(first, f"{below}└─ ", f"{below}   ")
    elif first is not None:
        yield from _steps(first, below, below)


def _cell(value: Any) -> str:
    return value if isinstance(value, str) and value.isprintable() else literal(value)


def literal(value: Any) -> str:
    """Format a JSON value of the API as a Cypher literal."""
    if isinstance(value, list):
        return f"[{', '.join(map(literal, value))}]"
    if not isinstance(value, dict):
        return orjson.dumps(value).decode()
    if value.keys() != {"/"}:
        return _map(value)
    if isinstance(value["/"], str):
        return value["/"]
    ((kind, content),) = value["/"].items()
    return str(_TYPED.get(kind, str)(content))


def quoted_name(name: str) -> str:
    return name if _PLAIN_NAME.fullmatch(name) else backticked(name)


def _map(entries: dict[str, Any]) -> str:
    return (
        f"{{{', '.join(f'{quoted_name(key)}: {literal(item)}' for key, item in entries.items())}}}"
    )


def _content(labels: list[str], properties: dict[str, Any]) -> str:
    names = "".join(f":{quoted_name(label)}" for label in labels)
    return f"{names} {_map(properties)}".lstrip() if properties else names


def _node(node: dict[str, Any]) -> str:
    return f"({_content(node['labels'], node['properties'])})"


def _edge(edge: dict[str, Any]) -> str:
    return f"[{_content([edge['label']], edge['properties'])}]"


def _path(path: dict[str, Any]) -> str:
    first, *others = path["nodes"]
    parts = [_node(first)]
    for edge, node in zip(path["edges"], others, strict=True):
        is_forward = edge["target_cid"] == node["cid"]
        parts += [f"-{_edge(edge)}->" if is_forward else f"<-{_edge(edge)}-", _node(node)]
    return "".join(parts)


_TYPED: Final[dict[str, Any]] = {
    "node": _node,
    "edge": _edge,
    "path": _path,
    "map": _map,
    "point": lambda fields: f"point({_map(fields)})",
    "vector": vector_text,
    "uuid": lambda text: f'uuid("{text}")',
    "bytes": lambda text: f"bytes({text})",
}
