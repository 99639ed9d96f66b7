"""Reads files as ``kotoba import`` plans them."""

from contextlib import chdir, closing
from pathlib import Path

from kotoba_server.importer.options import ImportOptions
from kotoba_server.importer.planning.inputs import sources_of
from kotoba_server.importer.reading import Reading


def planned(folder: Path, files, nodes=(), edges=(), **options):
    """Write ``files``, and return each source with its rows."""
    for name, content in files.items():
        (folder / name).write_bytes(content if isinstance(content, bytes) else content.encode())
    found = []
    with chdir(folder):
        for source in sources_of(ImportOptions(nodes=nodes, edges=edges, **options)):
            with closing(Reading(source)) as reading:
                found.append((source, list(reading)))
    return found


def rows_of(folder: Path, files, nodes=(), edges=(), **options):
    return [row for _, rows in planned(folder, files, nodes, edges, **options) for row in rows]
