"""Index commands, ``kotoba indexes``: list, add and drop property indexes."""

import time
from collections.abc import Sequence
from typing import Any, Final
from urllib.parse import quote

from rich.table import Table

from kotoba_server.cli.commands.client import console, print_json
from kotoba_server.command_errors import CommandFailed
from kotoba_server.connection.single_request import request
from kotoba_server.importer.progress import metered

__all__ = ["add", "drop", "show"]

_POLL_S: Final = 0.2


def show(url: str, *, as_json: bool) -> None:
    """List the declared indexes with their build progress."""
    answer = request(url, "GET", "/v1/indexes")
    if as_json:
        print_json(answer)
        return
    if not answer["indexes"]:
        console().print("no property index is declared; labels are always indexed")
        return
    table = Table(box=None, header_style="bold", padding=(0, 2, 0, 0))
    for name in ("label", "property", "", "state"):
        table.add_column(name)
    table.add_column("partitions", justify="right")
    table.add_column("built", justify="right")
    for index in answer["indexes"]:
        done = f"{index['partitions_done']} of {index['partition_count']}"
        kind = index["kind"].removeprefix("range") or ("unique" if index["unique"] else "")
        progress = ("failed",) if _has_failed(index) else (index["state"], done, _percent(index))
        table.add_row(index["label"], ", ".join(index["properties"]), kind, *progress)
    console().print(table)
    for index in answer["indexes"]:
        for one, other in index["twins"]:
            same = " and ".join(index["properties"])
            console().print(f"{one} and {other} have the same {same}")
        if violation := index["violation"]:
            console().print(violation, markup=False)


def _has_failed(index: dict[str, Any]) -> bool:
    """The API reports a search index that does not fit as building, with a violation."""
    return index["kind"] in ("vector", "fulltext") and bool(index["violation"])


def _percent(index: dict[str, Any]) -> str:
    """Return the progress of a running build."""
    return f"{index['population_percent']:g}%" if index["state"] == "building" else ""


def add(url: str, label: str, names: Sequence[str], *, unique: bool, wait_s: float) -> None:
    """Declare an index, and wait up to ``wait_s`` until it is ready. Raises CommandFailed."""
    name = ",".join(names)
    body: dict[str, Any] = {"label": label}
    body |= {"property": name} if len(names) == 1 else {"properties": list(names)}
    body |= {"unique": True} if unique else {}
    index = request(url, "POST", "/v1/indexes", body=body)
    deadline = time.monotonic() + wait_s
    with metered(quiet=not wait_s) as meter:
        meter.begin(f"{label}.{name}", 100.0, unit="%")
        is_first = True  # the build may have begun earlier
        while wait_s and index["state"] != "ready":
            if time.monotonic() >= deadline:
                raise CommandFailed(f"{label}.{name} is still {index['state']} after {wait_s:g} s")
            time.sleep(_POLL_S)
            index = _find(url, label, names, unique=unique)
            percent = index["population_percent"]
            meter.advance(percent, max(int(percent) - meter.rows, 0), free=is_first)
            is_first = False
    console().print(f"{label}.{name}: {index['state']}")


def _find(url: str, label: str, names: Sequence[str], *, unique: bool) -> dict[str, Any]:
    for index in request(url, "GET", "/v1/indexes")["indexes"]:
        same = (index["label"], index["properties"], index["unique"])
        if same == (label, sorted(names), unique) and (
            not index["for_relationships"] if unique else index["kind"] == "range"
        ):
            found: dict[str, Any] = index
            return found
    raise CommandFailed(f"{label}.{','.join(names)} was dropped meanwhile")


def drop(url: str, label: str, names: Sequence[str], *, unique: bool) -> None:
    """Drop an index. Queries stop using it at once; its entries are removed in the background."""
    path = f"/v1/indexes/{quote(label, safe='')}/{','.join(quote(name, safe='') for name in names)}"
    parameters = {"unique": "true"} if unique else {}
    index = request(url, "DELETE", path, parameters=parameters)
    console().print(f"{label}.{','.join(names)}: {index['state']}")
