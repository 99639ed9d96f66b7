"""Durable files: atomic replacement, and syncs that make a change survive a power failure."""

import os
from pathlib import Path

__all__ = ["sync_path", "write_atomically"]


def write_atomically(path: Path, content: bytes, *, draft: Path | None = None) -> None:
    """Replace ``path`` durably. A crash leaves either its old or its new content.

    The content is written to ``draft``, by default ``<path>.new``, and renamed into place. A
    failure may leave the draft behind, and the next call overwrites it.
    """
    draft = draft or path.with_name(f"{path.name}.new")
    with draft.open("wb") as file:
        file.write(content)
        file.flush()
        os.fsync(file.fileno())
    draft.replace(path)
    sync_path(path.parent)


def sync_path(path: Path) -> None:
    """Make a file, or the entries of a folder, durable."""
    descriptor = os.open(path, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
