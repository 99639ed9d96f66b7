"""Export command, ``kotoba export``. Its files appear atomically and are private to the user."""

import asyncio
import sys
import time
from collections.abc import Sequence
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any, BinaryIO

import orjson

from cluster_core.graph.model.car import BadBlock
from kotoba_server.cli.exports.atomic_files import is_special, renaming, replacing, write_errors
from kotoba_server.cli.exports.exporter import Exported, Exporter
from kotoba_server.cli.exports.graph_tables import DelimitedTable, ParquetTable
from kotoba_server.cli.exports.graphml import GraphMl
from kotoba_server.cli.exports.options import ExportOptions
from kotoba_server.cli.exports.spool import Spool
from kotoba_server.cli.exports.table_batches import TableBatch, batch_of_entities
from kotoba_server.cli.exports.targets import DELIMITERS, GRAPH_FORMATS, STDOUT, Target, target_of
from kotoba_server.command_errors import CommandFailed, Misused
from kotoba_server.connection.api import Api
from kotoba_server.connection.credentials import credentials
from kotoba_server.importer.progress import Meter, duration_text, metered
from kotoba_server.private_files import write_privately

__all__ = ["export_files", "print_summary"]


def export_files(url: str, options: ExportOptions) -> None:
    """Export to the files that ``options`` name; at least one is required."""
    targets, car, as_json = _targets(options), options.car, options.as_json
    names = [target.name for target in set(targets.values())] + [car] * (car is not None)
    if not names:
        raise Misused(
            "nothing to export: give --nodes, --edges or --car FILE, FILE.graphml or FILE.cypher"
        )
    if car == STDOUT:
        raise CommandFailed("--car needs a file: its root is written last, in front", exit_code=2)
    if len({Path(str(name)).resolve() for name in names}) < len(names):
        raise CommandFailed("two exports into one file", exit_code=2)
    write_privately()
    began = time.monotonic()
    try:
        with renaming() as renames, ExitStack() as stack:
            opened: dict[Target, _GraphFile] = {}
            for what, target in targets.items():
                if target not in opened:
                    file = _GraphFile(target, stack.enter_context(target.open(renames)), what)
                    opened[target] = stack.enter_context(closing(file))
            files = {what: opened[target] for what, target in targets.items()}
            archive = None if car is None else stack.enter_context(replacing(car, renames))
            done = asyncio.run(_read(url, options, files, archive))
            with metered(quiet=as_json) as meter:
                for file in opened.values():
                    file.finish(meter)
    except BadBlock as error:
        raise CommandFailed(str(error)) from None
    except KeyboardInterrupt:
        is_streamed = any(name == STDOUT or is_special(Path(str(name))) for name in names)
        left = "the output is incomplete" if is_streamed else "nothing was written"
        raise CommandFailed(f"interrupted; {left}", exit_code=130) from None
    print_summary(done, time.monotonic() - began, with_car=car is not None, as_json=as_json)
    for target in opened:
        if target.note and not as_json:
            print(target.note, file=sys.stderr)


def _targets(options: ExportOptions) -> dict[str, Target]:
    """Return the targets of nodes and of edges. Only GraphML has both in one."""
    nodes, edges, graph = options.nodes, options.edges, options.graph
    if graph is not None and (nodes is not None or edges is not None):
        raise Misused("give one FILE for the whole graph, or --nodes and --edges")
    named = {"nodes": nodes or graph, "edges": edges or graph}
    targets = {
        what: target_of(name, options.format, GRAPH_FORMATS) for what, name in named.items() if name
    }
    if (last := targets.get("edges")) is not None:
        is_shared = last == targets.get("nodes")
        if is_shared and last.format != "graphml":
            raise Misused(
                "two exports into one file; give --nodes and --edges a file each, or use GraphML"
            )
        if last.format == "graphml" and not is_shared:
            raise Misused("GraphML holds edges with their nodes: kotoba export graph.graphml")
    return targets


async def _read(
    url: str, options: ExportOptions, files: dict[str, _GraphFile], car: BinaryIO | None
) -> Exported:
    nodes, edges = (files[what].add if what in files else None for what in ("nodes", "edges"))
    tables = {what: file.add_batch for what, file in files.items() if file.is_table}
    credentials()  # the progress bar would erase a password prompt
    with metered(quiet=options.as_json) as meter:
        async with Api(url, patience_s=options.patience_s, waiting=meter.waiting) as api:
            await api.follow_alias()
            exporter = Exporter(
                api, meter, connections=options.connections, as_of=options.as_of, tables=tables
            )
            return await exporter.export(nodes=nodes, edges=edges, car=car)


def print_summary(
    done: Exported, seconds: float, *, with_car: bool, as_json: bool, **more: Sequence[str]
) -> None:
    """Print to stderr what was exported. ``more`` are further fields of the JSON form."""
    if as_json:
        document = {
            "timestamp": done.timestamp,
            "nodes": done.nodes,
            "edges": done.edges,
            "blocks": done.blocks,
            "versions_collected": done.collected,
            "seconds": round(seconds, 3),
            **more,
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


class _GraphFile:
    """Writes NDJSON at once. Other formats are spooled until :meth:`finish`."""

    def __init__(self, target: Target, stream: BinaryIO, what: str) -> None:
        self._name = target.name
        self._stream = stream
        self._writer = _writer(target.format, what)
        self._spool = Spool(target.spool_folder)
        self.is_table = isinstance(self._writer, DelimitedTable | ParquetTable)

    def add(self, entities: Sequence[dict[str, Any]]) -> None:
        with write_errors(self._name):
            if self._writer is None:
                self._stream.write(b"".join(orjson.dumps(one) + b"\n" for one in entities))
            elif isinstance(self._writer, GraphMl):
                self._writer.observe(entities)
                self._spool.add(entities)
            else:
                self.add_batch(batch_of_entities(entities))

    def add_batch(self, batch: TableBatch) -> None:
        assert isinstance(self._writer, DelimitedTable | ParquetTable)
        self._writer.observe(batch)
        self._spool.add(batch)

    def finish(self, meter: Meter) -> None:
        if self._writer is not None:
            with write_errors(self._name):
                batch_type = TableBatch if self.is_table else list
                batches = self._spool.batches(meter, f"writing {self._name}", batch_type)
                self._writer.write(self._stream, batches)

    def close(self) -> None:
        self._spool.close()


def _writer(format: str, what: str) -> DelimitedTable | ParquetTable | GraphMl | None:
    if format in DELIMITERS:
        return DelimitedTable(what, DELIMITERS[format])
    if format == "parquet":
        return ParquetTable(what)
    return GraphMl() if format == "graphml" else None
