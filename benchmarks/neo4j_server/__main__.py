"""``python -m benchmarks.neo4j_server``: start Neo4j Community, and print its Bolt URL."""

import signal
import tempfile
from contextlib import suppress
from pathlib import Path
from typing import Annotated

import typer

from benchmarks.harness.command import say, start
from benchmarks.neo4j_server import LTS, NEWEST, neo4j_server


def main(
    *,
    version: Annotated[str, typer.Option(help=f"Such as {NEWEST}.")] = LTS,
    home: Annotated[Path | None, typer.Option(help="Keep the data in this folder.")] = None,
) -> None:
    """Run Neo4j Community on loopback, without a password, until Ctrl-C."""
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        with (
            suppress(KeyboardInterrupt),
            tempfile.TemporaryDirectory(prefix="kotoba-neo4j-") as folder,
            neo4j_server(home or Path(folder), version) as server,
        ):
            print(server.url, flush=True)
            signal.pause()
    except RuntimeError as error:
        say(str(error))
        raise typer.Exit(1) from None


if __name__ == "__main__":
    start(main)
