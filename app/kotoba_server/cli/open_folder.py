"""``kotoba open``: holds a folder open for the dashboard and for other programs."""

import shlex
import signal
import time
from contextlib import suppress
from typing import Annotated, Final

import typer

from kotoba_server.command_errors import Misused
from kotoba_server.connection.connect import held_open

__all__ = ["open_folder"]

_WATCH_S: Final = 1.0


def open_folder(
    folder: Annotated[str, typer.Argument(help="Created if it is missing.", metavar="FOLDER")],
    *,
    address: Annotated[
        str | None,
        typer.Option(help="Address for HTTP. Default: a free port.", metavar="HOST:PORT"),
    ] = None,
    bolt_address: Annotated[
        str | None,
        typer.Option(help="Address for Bolt. Default: a free port.", metavar="HOST:PORT"),
    ] = None,
    assignments: Annotated[
        list[str] | None,
        typer.Option("--set", help="Any other setting of the server.", metavar="NAME=VALUE"),
    ] = None,
) -> None:
    """Serve the graph in a folder until Ctrl-C.

    \b
      kotoba open graph
      kotoba open graph --bolt-address 127.0.0.1:7687 --set import_dir=files

    If the folder is already open, this joins its server. See docs/use/folders.md.
    """
    settings = {"address": address, "bolt_address": bolt_address}
    for name, equals, value in (text.partition("=") for text in assignments or ()):
        if not equals:
            raise Misused(f"--set takes NAME=VALUE, not {name!r}")
        settings[name.replace("-", "_")] = value
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with held_open(folder, settings) as opener, suppress(KeyboardInterrupt):
        shown = None
        while True:
            if (endpoints := opener.endpoints()) != shown:  # restarts a server that has died
                shown = endpoints
                print(
                    f"{folder} is open until Ctrl-C\n"
                    f"  dashboard  {endpoints.http_url}/\n"
                    f"  Bolt       {endpoints.bolt_url}\n"
                    "  user       neo4j\n"
                    f"  password   {opener.key}\n"
                    f"  shell      kotoba cypher --folder {shlex.quote(folder)}",
                    flush=True,
                )
            time.sleep(_WATCH_S)
