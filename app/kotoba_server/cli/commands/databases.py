"""Database commands, ``kotoba databases``: list, create, clone and drop."""

from typing import Final

from rich.table import Table

from kotoba_client.database_paths import database_path
from kotoba_server.cli.commands.client import console, print_json
from kotoba_server.cli.commands.delete import confirm
from kotoba_server.cli.commands.restore import follow
from kotoba_server.command_errors import Misused
from kotoba_server.connection.database import use_database
from kotoba_server.connection.single_request import request

__all__ = ["clone", "create", "drop", "show"]

_PATH: Final = "/v1/databases"


def show(url: str, *, as_json: bool) -> None:
    answer = request(url, "GET", _PATH)
    if as_json:
        print_json(answer)
        return
    table = Table(
        "name", "state", "partitions", box=None, header_style="bold", padding=(0, 2, 0, 0)
    )
    if any(entry["aliases"] for entry in answer["databases"]):
        table.add_column("aliases")
    for entry in answer["databases"]:
        aliases = [", ".join(entry["aliases"])] if entry["aliases"] else []
        table.add_row(entry["name"], entry["state"], str(entry["partition_count"]), *aliases)
    console().print(table)


def create(url: str, name: str, partition_count: int | None) -> None:
    size = {} if partition_count is None else {"partition_count": partition_count}
    created = request(url, "POST", _PATH, body={"name": name, **size})
    console().print(f"created the database {created['name']}")


def clone(
    url: str,
    source: str,
    name: str,
    as_of: str | None,
    partition_count: int | None,
    *,
    as_json: bool,
) -> None:
    """Start a clone, and return when it is done."""
    body = {"name": name, "as_of": as_of, "partition_count": partition_count}
    status = request(url, "POST", f"{_path_of(source)}/clone", body=body)
    use_database(name.lower())
    follow(url, status, as_json=as_json)


def drop(url: str, name: str, *, yes: bool) -> None:
    """After confirmation, drop a database."""
    path = _path_of(name)
    if not yes:
        request(url, "GET", path)  # so that a wrong name is reported before the question
        confirm(f"The database {name} is to be deleted, with all its data and history.")
    request(url, "DELETE", path)
    console().print(f"dropped the database {name.lower()}")


def _path_of(name: str) -> str:
    try:
        return database_path(name)
    except ValueError as error:
        raise Misused(str(error)) from None
