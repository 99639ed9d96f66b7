"""The encoding of the standard streams: the locale must neither end a command nor garble data."""

import codecs
import io
import json
import os
import sys
from typing import Final

__all__ = ["escape_unencodable_output", "use_utf8_in_pipes"]

_HANDLER: Final = "kotoba-escape"


def escape_unencodable_output() -> None:
    """Print the characters that the locale lacks as escapes, which are valid in JSON too.

    Standard error needs nothing, since Python always escapes there.
    """
    codecs.register_error(_HANDLER, _escaped)
    if isinstance(sys.stdout, io.TextIOWrapper):
        sys.stdout.reconfigure(errors=_HANDLER)


def use_utf8_in_pipes() -> None:
    """On Windows, replace the code page of redirected streams, unless the user chose an encoding.

    It would garble a piped UTF-8 script without an error. A console has UTF-8 already.
    """
    if os.environ.get("PYTHONIOENCODING"):
        return
    for stream in (sys.stdin, sys.stdout, sys.stderr):
        if isinstance(stream, io.TextIOWrapper) and not stream.isatty():
            stream.reconfigure(encoding="utf-8", errors=stream.errors)


def _escaped(error: UnicodeError) -> tuple[bytes, int]:
    assert isinstance(error, UnicodeEncodeError)
    return b"".join(map(_bytes_of, error.object[error.start : error.end])), error.end


def _bytes_of(character: str) -> bytes:
    if "\udc80" <= character <= "\udcff":  # a byte of a file name that the locale cannot decode
        return character.encode("ascii", "surrogateescape")
    return json.dumps(character)[1:-1].encode()
