"""Classification of RocksDB's errors, which rocksdict reports only as text."""

import os
from typing import Final

__all__ = ["damage_of", "is_out_of_space"]

_NO_SPACE: Final = ("No space left", "Disk quota exceeded", "Max allowed space")
_UNREADABLE: Final = ("No such file or directory", "Input/output error")
_TEXT_MAX: Final = 300


def is_out_of_space(text: str) -> bool:
    return any(sign in text for sign in _NO_SPACE)


def damage_of(text: str, folder: str, *, reading: bool) -> str | None:
    """Describe the damage that the error ``text`` reports, without the path of ``folder``.

    Returns None for other errors. An I/O error counts only when ``reading``: a failed write says
    nothing about synced data. A bad ``.table`` file that is being ingested is not part of the
    store.
    """
    is_corrupt = "Corruption" in text and ".table" not in text.replace(folder, "")
    if not is_corrupt and not (reading and any(sign in text for sign in _UNREADABLE)):
        return None
    text = text.replace(os.path.join(folder, ""), "").removeprefix("Corruption: ")
    return " ".join(text.split())[:_TEXT_MAX]
