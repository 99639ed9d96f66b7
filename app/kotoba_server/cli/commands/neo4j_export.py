"""``kotoba export`` as a Cypher script, or as files for ``neo4j-admin database import``."""

import asyncio
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from pathlib import Path
from typing import Final

from kotoba_server.cli.commands.bulk_export import print_summary
from kotoba_server.cli.exports.atomic_files import is_special, renaming, replacing, write_errors
from kotoba_server.cli.exports.exporter import Exported, Exporter
from kotoba_server.cli.exports.neo4j.admin_files import AdminFiles
from kotoba_server.cli.exports.neo4j.schema import Schema, read_definitions, schema_of
from kotoba_server.cli.exports.neo4j.script import Script
from kotoba_server.cli.exports.options import ExportOptions
from kotoba_server.cli.exports.spool import Spool
from kotoba_server.cli.exports.targets import STDOUT, Target
from kotoba_server.command_errors import CommandFailed, warn
from kotoba_server.connection.api import Api
from kotoba_server.connection.credentials import credentials
from kotoba_server.importer.progress import metered
from kotoba_server.private_files import write_privately

__all__ = ["export_for_neo4j"]

_INCOMPLETE: Final = 3


def export_for_neo4j(url: str, options: ExportOptions, target: Target) -> int:
    """Write the export, and return the exit code."""
    write_privately()
    began = time.monotonic()
    try:
        with _writer_of(target) as writer:
            done, schema = asyncio.run(_read(url, options, writer))
            with metered(quiet=options.as_json) as meter:
                writer.finish(schema.script, meter)
    except KeyboardInterrupt:
        is_streamed = target.format == "cypher" and (
            target.name == STDOUT or is_special(Path(target.name))
        )
        left = "the output is incomplete" if is_streamed else "nothing was written"
        raise CommandFailed(f"interrupted; {left}", exit_code=130) from None
    lost = [*writer.conversion.report(), *schema.omitted]
    escaped = schema.escaped if target.format == "cypher" else []
    print_summary(
        done,
        time.monotonic() - began,
        with_car=False,
        as_json=options.as_json,
        not_carried_over=lost,
        enterprise_constraints=schema.enterprise,
        escaped_definitions=escaped,
    )
    if lost and not options.as_json:
        print("Changed or left out for Neo4j:", *lost, sep="\n  ", file=sys.stderr)
    if schema.enterprise and not options.as_json:
        names = ", ".join(map(repr, schema.enterprise))
        warn(f"these constraints need Neo4j Enterprise, so the script creates them last: {names}")
    if escaped and not options.as_json:
        names = ", ".join(map(repr, escaped))
        warn(f"only Neo4j decodes the Unicode escapes in these indexes and constraints: {names}")
    return _INCOMPLETE if lost else 0


@contextmanager
def _writer_of(target: Target) -> Iterator[Script | AdminFiles]:
    """Yield a writer whose files appear together, and only if the block succeeds."""
    if target.format == "cypher":
        with target.open() as stream:
            yield Script(stream)
        return
    with (
        _folder(target.name) as folder,
        write_errors(target.name),
        renaming() as renames,
        closing(Spool(folder)) as spool,
        ExitStack() as files,
    ):
        yield AdminFiles(
            lambda name: files.enter_context(replacing(str(folder / name), renames)), spool
        )


@contextmanager
def _folder(name: str) -> Iterator[Path]:
    """Create a folder if it is missing, and remove it again if the block fails."""
    folder = Path(name)
    with write_errors(name):
        is_new = not folder.exists()
        folder.mkdir(exist_ok=True)
    try:
        yield folder
    except BaseException:
        if is_new:
            with suppress(OSError):
                folder.rmdir()
        raise


async def _read(
    url: str, options: ExportOptions, writer: Script | AdminFiles
) -> tuple[Exported, Schema]:
    credentials()  # the progress bar would erase a password prompt
    with metered(quiet=options.as_json) as meter:
        async with Api(url, patience_s=options.patience_s, waiting=meter.waiting) as api:
            await api.follow_alias()
            definitions = await read_definitions(api)
            writer.index_keys.watch(definitions.indexes)
            exporter = Exporter(api, meter, connections=options.connections, as_of=options.as_of)
            done = await exporter.export(nodes=writer.add_nodes, edges=writer.add_edges, car=None)
            return done, schema_of(definitions, writer.index_keys.oversized)
