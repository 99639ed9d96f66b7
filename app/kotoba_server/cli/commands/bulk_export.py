"""Export command, ``kotoba export``. Its files appear atomically and are private to the user."""

from __future__ import annotations

import asyncio
import contextlib
import secrets
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from typing import BinaryIO, Final

import orjson

from cluster_core.graph.car import BadBlock
from kotoba_server.cli.bulk_io.exporter import Exported, Exporter
from kotoba_server.cli.bulk_io.progress import duration_text, metered
from kotoba_server.cli.connection.api import Api
from kotoba_server.command_errors import CommandFailed, Misused
from kotoba_server.private_files import write_privately

__all__ = ["export_files"]

_STDOUT: Final = "-"


def export_files(
    url: str,
    *,
    nodes: str | None,
    edges: str | None,
    car: str | None,
    as_of: str | None,
    connections: int,
    patience_s: float,
    as_json: bool,
) -> None:
    """Export to the given files; at least one is required."""
    targets = [target for target in (nodes, edges, car) if target is not None]
    if not targets:
        raise Misused("nothing to export: give --nodes, --edges or --car FILE")
    if car == _STDOUT:
        raise CommandFailed("--car needs a file: its root is written last, in front", exit_code=2)
    if len({Path(target).resolve() for target in targets}) < len(targets):
        raise CommandFailed("two exports into one file", exit_code=2)
    write_privately()
    began = time.monotonic()
    try:
        with contextlib.ExitStack() as files:
            streams = [
                None if target is None else files.enter_context(_written(target))
                for target in (nodes, edges, car)
            ]
            done = asyncio.run(_export(url, streams, as_of, connections, patience_s, as_json))
    except BadBlock as error:
        raise CommandFailed(str(error)) from None
    except KeyboardInterrupt:
        raise CommandFailed("interrupted; nothing was written", exit_code=130) from None
    _tell(done, time.monotonic() - began, with_car=car is not None, as_json=as_json)


async def _export(
    url: str,
    streams: list[BinaryIO | None],
    as_of: str | None,
    connections: int,
    patience_s: float,
    quiet: bool,
) -> Exported:
    nodes, edges, car = streams
    with metered(quiet=quiet) as meter:
        async with Api(url, patience_s=patience_s, waiting=meter.waiting) as api:
            exporter = Exporter(api, meter, connections=connections, as_of=as_of)
            return await exporter.export(nodes=nodes, edges=edges, car=car)


@contextlib.contextmanager
def _written(target: str) -> Iterator[BinaryIO]:
    """Yield a stream whose content replaces ``target`` only if the block succeeds."""
    if target == _STDOUT:
        yield sys.stdout.buffer
        sys.stdout.buffer.flush()
        return
    path = Path(target)
    if is_kept := path.exists() and not path.is_file():
        part = path  # a device or pipe must not be replaced by a file
    else:
        path = path.resolve()
        part = path.with_name(f"{path.name}.{secrets.token_hex(4)}.part")
    try:
        # Create exclusively: in a shared folder, an existing name may be a link.
        with part.open("wb" if is_kept else "xb") as stream:
            yield stream
        if not is_kept:
            part.replace(path)
    except OSError as error:
        why = (error.strerror or str(error)).lower()
        raise CommandFailed(f"cannot write {path}: {why}") from None
    finally:
        if not is_kept:
            part.unlink(missing_ok=True)


def _tell(done: Exported, seconds: float, *, with_car: bool, as_json: bool) -> None:
    if as_json:
        document = {
            "timestamp": done.timestamp,
            "nodes": done.nodes,
            "edges": done.edges,
            "blocks": done.blocks,
            "versions_collected": done.collected,
            "seconds": round(seconds, 3),
        }
        print(orjson.dumps(document, option=orjson.OPT_INDENT_2).decode(), file=sys.stderr)
        return
    parts = [f"{done.nodes:,} nodes", f"{done.edges:,} edges"]
    if with_car:
        parts.append(f"{done.blocks:,} blocks")
    line = f"{', '.join(parts)} as of {done.timestamp}, {duration_text(seconds)}"
    print(line, file=sys.stderr)
    if done.collected:
        print(f"{done.collected:,} older versions are no longer kept", file=sys.stderr)
