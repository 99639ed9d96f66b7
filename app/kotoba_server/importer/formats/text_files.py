"""Text files: one fast pass finds the encoding and the line ends, and then lines are read.

The pass covers the whole file, because the first byte that is not UTF-8 may come late. It also
refuses a decompression bomb, a damaged archive and an overlong line before anything is written.
"""

import codecs
import io
import re
from collections import deque
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from functools import lru_cache
from itertools import accumulate
from pathlib import Path
from typing import Final

from cluster_core.files.errors import Unreadable
from cluster_core.files.lines import ROW_BYTES_MAX
from cluster_core.files.unpacking import READ_ERRORS, Stream, unpacked
from kotoba_server.importer.formats.encodings import (
    example_in,
    legacy_encoding,
    unicode_encoding,
)
from kotoba_server.importer.model.sources import Source

__all__ = ["TextFile", "TextLines", "is_decoded", "text_file"]

_PIECE_BYTES: Final = 64 << 10
_BLOCK_CHARACTERS: Final = 16 << 10
_EVIDENCE_BYTES: Final = 64 << 10
_TAIL_CHARACTERS: Final = 8 << 10
_ENDS_WITH_CR: Final = re.compile(r'(?:[^"\r\n]|"[^"]*")*+\r+[^\r\n]')
_INVALID: Final = "kotoba-invalid"
codecs.register_error(_INVALID, lambda error: ("\udcff", getattr(error, "end", 0)))


@dataclass(frozen=True, slots=True)
class TextFile:
    """What the pass found. Undecodable bytes become surrogates; see :func:`is_decoded`."""

    encoding: str
    newline: str
    """The argument of ``open``: "" if a lone CR ends a line."""
    line_count: int
    tail: tuple[str, ...]
    """The last lines."""
    notes: tuple[str, ...] = ()

    @property
    def why_invalid(self) -> str:
        return f"not {self.encoding.removesuffix('-sig').upper()}"

    def lines(self, raw: Stream) -> TextLines:
        content = unpacked(raw, refuse_bombs=False)
        lines = TextLines(_Borrowed(content, self.encoding, _INVALID, self.newline))
        lines.offset = len(codecs.BOM_UTF8) if self.encoding == "utf-8-sig" else 0
        return lines


class _Borrowed(io.TextIOWrapper):
    """Leaves the file open, for its owner."""

    def close(self) -> None:
        pass


class TextLines:
    """Lines with their line ends, which can be put back. ``offset`` counts bytes of UTF-8."""

    def __init__(self, stream: io.TextIOBase) -> None:
        self.number = 0
        self.offset = 0
        self._stream = stream
        self._ahead: deque[str] = deque()

    def ahead(self) -> Sequence[str]:
        """Peek at the next block of lines, which is empty at the end."""
        if not self._ahead:
            try:
                self._ahead.extend(self._stream.readlines(_BLOCK_CHARACTERS))
            except READ_ERRORS as error:
                raise Unreadable(f"cannot read on after line {self.number}: {error}") from None
        return self._ahead

    def take_ahead(self) -> list[int]:
        """Consume the block, and return the offset after each line."""
        is_ascii = "".join(self._ahead).isascii()
        ends = list(accumulate(map(len if is_ascii else _size, self._ahead), initial=self.offset))
        self.number, self.offset = self.number + len(self._ahead), ends[-1]
        self._ahead.clear()
        return ends[1:]

    def take(self) -> str:
        """Consume one line; return "" at the end."""
        if not self._ahead and not self.ahead():
            return ""
        line = self._ahead.popleft()
        self.number += 1
        self.offset += _size(line)
        return line

    def put_back(self, lines: Sequence[str]) -> None:
        self._ahead.extendleft(reversed(lines))
        self.number -= len(lines)
        self.offset -= sum(map(_size, lines))


def _size(line: str) -> int:
    return len(line) if line.isascii() else len(line.encode("utf-8", "replace"))


def is_decoded(text: str) -> bool:
    """Return whether all bytes of ``text`` were valid in the file's encoding."""
    try:
        return text.isascii() or bool(text.encode())
    except UnicodeEncodeError:
        return False


def text_file(source: Source) -> TextFile:
    """Raises Unreadable."""
    return _examined(source.path.absolute(), source.stamp, source.options.encoding)


@lru_cache(maxsize=256)
def _examined(path: Path, stamp: object, given: str | None) -> TextFile:
    scan = _Scan(path, given)
    found = scan.run()
    if given is None and found.encoding == "utf-8" and scan.invalid > 5 * scan.valid:
        encoding = legacy_encoding(bytes(scan.evidence), scan.first_invalid)
        if encoding != "cp1252" or not scan.valid:  # else a mixture, whose other rows fail
            found = _Scan(path, encoding).run()
            note = f"encoding {encoding}, as in {example_in(scan.evidence.decode(encoding))!r}"
            return replace(found, notes=(f"{note} (--encoding)", *found.notes))
    if given is None and not found.encoding.startswith("utf-8"):
        return replace(found, notes=(f"encoding {found.encoding.upper()}", *found.notes))
    return found


class _Scan:
    def __init__(self, path: Path, encoding: str | None) -> None:
        self.valid = self.invalid = 0
        """Approximate counts of the lines beyond ASCII that can and cannot be decoded."""
        self.first_invalid = 0
        self.evidence = bytearray()
        """The first lines that cannot be decoded."""
        self._path = path
        self._encoding = encoding or ""
        self._lines = 0

    def run(self) -> TextFile:
        newline, rest, tail = None, "", ""
        for piece in self._pieces():
            if newline is None:
                newline = "" if _ENDS_WITH_CR.match(piece) else "\n"
            text = rest + piece
            cut = 1 + max(text.rfind("\n"), -1 if newline else text.rfind("\r", 0, -1))
            if (text.find("\n") + 1 if newline and cut else len(text) - cut) > ROW_BYTES_MAX:
                raise Unreadable(f"line {self._lines + 1} is longer than {ROW_BYTES_MAX >> 20} MiB")
            self._count(text[:cut], newline)
            rest, tail = text[cut:], (tail + piece)[-_TAIL_CHARACTERS:]
        self._count(rest and rest + "\n", newline or "")
        newline = "\n" if newline is None else newline
        last = io.StringIO(tail, newline).readlines()[len(tail) == _TAIL_CHARACTERS :]
        notes = () if newline else ("lines end with CR",)
        return TextFile(self._encoding, newline, self._lines, tuple(last), notes)

    def _pieces(self) -> Iterator[str]:
        with self._path.open("rb") as raw:
            content = unpacked(raw, refuse_bombs=True)
            try:
                piece = content.read(_PIECE_BYTES)
                marked = unicode_encoding(piece)
                if not self._encoding or marked.startswith(self._encoding):
                    self._encoding = marked
                errors = "surrogateescape" if self._encoding == "utf-8" else _INVALID
                decoder = codecs.getincrementaldecoder(self._encoding)(errors)
                while piece:
                    yield decoder.decode(piece)
                    piece = content.read(_PIECE_BYTES)
                yield decoder.decode(b"", final=True)
            except READ_ERRORS as error:
                raise Unreadable(f"cannot read on after line {self._lines}: {error}") from None
            except UnicodeError as error:
                raise Unreadable(f"not {self._encoding}: {error}; see --encoding") from None

    def _count(self, text: str, newline: str) -> None:
        count = text.count("\n") + (0 if newline else text.count("\r") - text.count("\r\n"))
        if text.isascii() or self._encoding != "utf-8":
            pass
        elif is_decoded(text):
            self.valid += min(count, _size(text) - len(text))
        else:
            for number, line in enumerate(io.StringIO(text, newline), self._lines + 1):
                if is_decoded(line):
                    self.valid += not line.isascii()
                    continue
                self.invalid += 1
                self.first_invalid = self.first_invalid or number
                if len(self.evidence) < _EVIDENCE_BYTES:
                    self.evidence += line.encode("utf-8", "surrogateescape")
        self._lines += count
