"""Reads the folder of the plugins, and registers what they declare for the whole process."""

import codecs
from hashlib import sha256
from pathlib import Path

from msgspec import msgpack

from cluster_core.common.resources.memory import MemoryBudget
from cluster_core.cypher.functions import FUNCTIONS
from cluster_core.cypher.procedures.registry import ALL_AGGREGATES, GRAPH_FUNCTIONS, PROCEDURES
from kotoba_server.plugins.calls import procedure_of
from kotoba_server.plugins.pool import Pool
from kotoba_server.plugins.protocol import Load, LoadFailed

__all__ = ["Plugins"]


class Plugins:
    """The files of a folder, as they are now. Raises LoadFailed."""

    def __init__(
        self, folder: Path, memory_bytes_max: int, variables: tuple[str, ...] = ()
    ) -> None:
        try:
            sources = {str(path.relative_to(folder)): _source(path) for path in _files(folder)}
        except OSError as error:
            raise LoadFailed(f"cannot read {error.filename}: {error.strerror}") from None
        self._load = Load(str(folder.absolute()), sources, memory_bytes_max, variables)
        self.fingerprint = sha256(msgpack.encode(sources)).hexdigest() if sources else ""

    async def register(self, memory: MemoryBudget) -> list[str]:
        """Start the first worker, and return the new names. Raises LoadFailed."""
        pool = Pool(self._load, memory)
        declarations = await pool.add_worker()
        for declared in declarations:
            table, key = PROCEDURES, declared.name
            if declared.mode == "function":
                table, key = GRAPH_FUNCTIONS, key.lower()
            if key in table:
                reason = f"{declared.name} differs from {table[key].name} only in case"
                raise LoadFailed(f"{declared.location}: {reason}")
            table[key] = procedure_of(declared, pool)
        return [declared.name for declared in declarations]


def _files(folder: Path) -> list[Path]:
    names = (*FUNCTIONS, *ALL_AGGREGATES, *GRAPH_FUNCTIONS, *PROCEDURES)
    reserved = {name.partition(".")[0].lower() for name in names if "." in name}
    files: list[Path] = []
    for path in sorted(folder.iterdir()):
        if path.name.startswith("_") and path.is_dir():
            files += sorted(path.rglob("[!.]*.py"))
        elif path.suffix.lower() == ".py" and not path.name.startswith("."):
            if not path.stem.isidentifier() or path.suffix != ".py":
                raise LoadFailed(f"{path.name}: its name is a namespace, so name it like my_lib.py")
            if path.stem.lower() in reserved:
                raise LoadFailed(f"{path.name}: the namespace {path.stem} is built in; rename it")
            files.append(path)
    return files


def _source(path: Path) -> bytes:
    source = path.read_bytes()
    if source.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        raise LoadFailed(f"{path.name}: Python cannot read UTF-16; save the file as UTF-8")
    return source
