"""Derived inputs: rows that are computed from the rows of a file, such as foreign-key edges.

The loader treats a derived input like a file of its own, with its own identity and progress. A
derived row keeps the line of the row that it comes from, and no two have the same line.
"""

from abc import ABC, abstractmethod
from collections.abc import Callable, Generator, Sequence
from contextlib import closing
from hashlib import sha256
from itertools import chain
from typing import Final, NamedTuple

from kotoba_server.importer.model.rows import BadRow, EdgeRow, NodeRow, Row, Rows
from kotoba_server.importer.model.sources import Kind, Source
from kotoba_server.importer.reading import Reading

__all__ = [
    "Derived",
    "FileNumbers",
    "Identified",
    "Input",
    "chunks_of",
    "file_of",
    "first_rows",
    "identify",
    "identity_of",
    "in_loading_order",
    "title_of",
]

_CHUNK_BYTES: Final = 4 << 20
"""Bytes of input after which a chunk ends."""
_FIRST_ROWS: Final = 100

FileNumbers = Callable[["Input"], int]
"""Returns the ledger's number for an input that is being loaded, or was."""


class Derived(ABC):
    """The rows of ``origin``, converted. ``read`` is ``origin`` or a variant of it."""

    def __init__(self, origin: Input, read: Input, kind: Kind, *, what: str, tag: str) -> None:
        self.origin = origin
        self.read = read
        self.kind = kind
        self.what = what
        """Names these rows in the summary."""
        self.tag = tag
        """All options that affect the conversion, as part of the identity."""

    @abstractmethod
    def convert(self, rows: Rows, numbers: FileNumbers | None) -> list[Row]:
        """Convert rows alike in every attempt. Without ``numbers``, this is a preview that
        changes nothing.
        """


Input = Source | Derived


class Identified(NamedTuple):
    """An input, its hash, and the stamp and size that its file had before it was hashed."""

    input: Input
    identity: bytes
    stamp: tuple[int, int, int]
    size: int
    types: str | None = None
    """Its inferred types, for the ledger. None under ``--no-infer-types``."""


def file_of(input: Input) -> Source:
    return input if isinstance(input, Source) else file_of(input.origin)


def title_of(input: Input) -> str:
    name = file_of(input).path.name
    return name if isinstance(input, Source) else f"{name} ({input.what})"


async def identify(inputs: Sequence[Input], advanced: Callable[[int], None]) -> list[Identified]:
    """Hash each file once, and return the inputs in loading order."""
    files: dict[int, Identified] = {}
    for file in map(file_of, inputs):
        if id(file) not in files:
            stamp, size = file.stamp, file.size
            files[id(file)] = Identified(file, await file.identity(advanced), stamp, size)
    ordered = in_loading_order(inputs)
    hashed = [files[id(file_of(one))] for one in ordered]
    return [
        file._replace(input=one, identity=identity_of(one, file.identity))
        for one, file in zip(ordered, hashed, strict=True)
    ]


def in_loading_order(inputs: Sequence[Input]) -> list[Input]:
    return sorted(inputs, key=lambda one: one.kind != "nodes")


def identity_of(input: Input, file_identity: bytes) -> bytes:
    if isinstance(input, Source):
        return file_identity
    return sha256(identity_of(input.origin, file_identity) + input.tag.encode()).digest()


def chunks_of(
    input: Input, rows_max: int, numbers: FileNumbers | None = None
) -> Generator[tuple[list[Rows], int]]:
    """Yield each chunk, which may be empty, and the position that reading has reached."""
    if isinstance(input, Source):
        with closing(Reading(input)) as reading:
            for chunk in reading.chunks(rows_max, _CHUNK_BYTES):
                yield chunk, reading.position
        return
    with closing(chunks_of(input.read, rows_max, numbers)) as chunks:
        for chunk, position in chunks:
            made = [row for rows in chunk for row in input.convert(rows, numbers)]
            yield [made] if made else [], position


def first_rows(input: Input) -> list[NodeRow | EdgeRow]:
    """Return the readable rows of the first short chunk that has any."""
    with closing(chunks_of(input, _FIRST_ROWS)) as chunks:
        for chunk, _ in chunks:
            if rows := [row for row in chain(*chunk) if not isinstance(row, BadRow)]:
                return rows
    return []
