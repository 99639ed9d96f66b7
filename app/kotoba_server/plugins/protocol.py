"""The messages between a server and its plugin workers: MessagePack, each after its length.

==========  ==================================================================================
Request     Reply, unless it is ``Failed``
==========  ==================================================================================
``Load``    ``Loaded``
``Start``   A ``Page`` of results, or ``Run`` when the plugin calls ``tx.run``
``Rows``    None. It carries a part of the result of ``Run``.
``Resume``  As for ``Start``. It follows a ``Page`` that is not the last, or all ``Rows``.
``Close``   A last ``Page``. It stands in place of ``Resume``.
==========  ==================================================================================

The statement of a ``Run`` may call plugins itself, so a worker serves other calls while it waits.
Elements travel to the worker as copies, and return as their ids.
"""

import struct
from typing import Any, Final, Literal, TypeAlias

import msgspec

LENGTH: Final = struct.Struct("!Q")
PAGE_BYTES: Final = 128 << 10
"""A message ends with the row that reaches this size, so that coding it is a short step."""
NODE, RELATIONSHIP, PATH = range(3)
"""Extension codes, beside those of property values."""


class LoadFailed(Exception):
    """The plugins cannot be loaded. The message names the file."""


class Declaration(msgspec.Struct):
    """The signature of a function or procedure. Its types are the values of ``Kind``."""

    name: str
    mode: Literal["function", "read", "write"]
    takes: dict[str, int]
    defaults: list[Any]
    gives: dict[str, int]
    description: str
    location: str


class _Message(msgspec.Struct, tag=True, array_like=True):
    pass


class Load(_Message):
    folder: str
    sources: dict[str, bytes]
    """By relative path, as they were at startup. So all workers of a server run the same code."""
    memory_bytes_max: int
    variables: tuple[str, ...] = ()
    """The patterns of ``--plugin-variables``."""


class Start(_Message):
    call: int
    name: str
    rows: list[Any]
    """The arguments: one row for a procedure, and any number for a function."""
    value_bytes_max: int
    """The worker weighs its values, since a short message may decode to a huge list."""


class Rows(_Message):
    call: int
    columns: list[str]
    rows: list[Any]


class Resume(_Message):
    call: int


class Close(_Message):
    call: int


class Loaded(_Message):
    declarations: list[Declaration]


class Page(_Message):
    results: list[Any]
    """The values of a function, or the records of a procedure."""
    is_last: bool


class Run(_Message):
    statement: str
    parameters: dict[str, Any]
    location: str


class Failed(_Message):
    reason: str
    location: str
    is_out_of_memory: bool = False


Request: TypeAlias = Load | Start | Rows | Resume | Close
Reply: TypeAlias = Loaded | Page | Run | Failed


def framed(message: bytes) -> bytes:
    return LENGTH.pack(len(message)) + message
