"""Keeps output that the locale cannot encode from ending a command."""

from __future__ import annotations

import codecs
import io
import json
import sys
from typing import Final

__all__ = ["escape_unencodable_output"]

_HANDLER: Final = "kotoba-escape"


def escape_unencodable_output() -> None:
    """Print the characters that the locale lacks as escapes, which are valid in JSON too.

    Standard error needs nothing, since Python always escapes there.
    """
    codecs.register_error(_HANDLER, _escaped)
    if isinstance(sys.stdout, io.TextIOWrapper):
        sys.stdout.reconfigure(errors=_HANDLER)


def _escaped(error: UnicodeError) -> tuple[bytes, int]:
    assert isinstance(error, UnicodeEncodeError)
    return b"".join(map(_bytes_of, error.object[error.start : error.end])), error.end


def _bytes_of(character: str) -> bytes:
    if "\udc80" <= character <= "\udcff":  # a byte of a file name that the locale cannot decode
        return character.encode("ascii", "surrogateescape")
    return json.dumps(character)[1:-1].encode()
