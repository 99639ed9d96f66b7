"""Text files: one fast pass checks the encoding and finds the line ends, and then lines are read.

The pass covers the whole file, because the first invalid byte may come late. It also refuses a
decompression bomb, a damaged archive and an overlong line before anything is written.
"""

import codecs
import io
import re
from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass
from functools import lru_cache
from itertools import accumulate
from pathlib import Path
from typing import Final

from cluster_core.files.decoding import DecodedText
from cluster_core.files.errors import Unreadable
from cluster_core.files.lines import ROW_BYTES_MAX
from cluster_core.files.unpacking import READ_ERRORS, Stream, unpacked
from kotoba_server.importer.model.sources import Source

__all__ = ["TextFile", "TextLines", "decoded", "text_file"]

_PIECE_CHARACTERS: Final = 64 << 10
_BLOCK_CHARACTERS: Final = 16 << 10
_TAIL_CHARACTERS: Final = 8 << 10
_ENDS_WITH_CR: Final = re.compile(r'(?:[^"\r\n]|"[^"]*")*+\r+[^\r\n]')
_ADVICE: Final = "name its encoding, such as --encoding cp1252 or --encoding utf-16-le"


@dataclass(frozen=True, slots=True)
class TextFile:
    """What the pass found."""

    encoding: str
    newline: str
    """The argument of ``open``: "" if a lone CR ends a line."""
    line_count: int
    tail: tuple[str, ...]
    """The last lines."""
    notes: tuple[str, ...] = ()

    def lines(self, raw: Stream) -> TextLines:
        content = unpacked(raw, refuse_bombs=False)
        lines = TextLines(DecodedText(content, self.encoding, newline=self.newline))
        lines.offset = len(codecs.BOM_UTF8) if self.encoding == "utf-8-sig" else 0
        return lines


class TextLines:
    """Lines with their line ends, which can be put back. ``offset`` counts bytes of UTF-8."""

    def __init__(self, stream: DecodedText | io.StringIO) -> None:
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


def decoded(content: Stream, encoding: str | None) -> DecodedText:
    """Decode an imported file, for which the user may have given an ``encoding``."""
    return DecodedText(content, encoding, advice=_ADVICE)


def text_file(source: Source) -> TextFile:
    """Raises Unreadable."""
    return _examined(source.path.absolute(), source.stamp, source.options.encoding)


@lru_cache(maxsize=256)
def _examined(path: Path, stamp: object, given: str | None) -> TextFile:
    newline, count, rest, tail = "\n", 0, "", ""
    with path.open("rb") as raw:
        try:
            content = decoded(unpacked(raw, refuse_bombs=True), given)
            while piece := content.read(_PIECE_CHARACTERS):
                if not tail and _ENDS_WITH_CR.match(piece):
                    newline = ""
                text = rest + piece
                cut = 1 + max(text.rfind("\n"), -1 if newline else text.rfind("\r", 0, -1))
                if (text.find("\n") + 1 if newline and cut else len(text) - cut) > ROW_BYTES_MAX:
                    raise Unreadable(f"line {count + 1} is longer than {ROW_BYTES_MAX >> 20} MiB")
                count += _line_ends(text[:cut], newline)
                rest, tail = text[cut:], (tail + piece)[-_TAIL_CHARACTERS:]
        except READ_ERRORS as error:
            raise Unreadable(f"cannot read on after line {count}: {error}") from None
    count += _line_ends(rest and rest + "\n", newline)
    last = io.StringIO(tail, newline).readlines()[len(tail) == _TAIL_CHARACTERS :]
    is_noted = content.encoding != given and not content.encoding.startswith("utf-8")
    notes = [f"encoding {content.encoding.upper()}"] if is_noted else []
    notes += [] if newline else ["lines end with CR"]
    return TextFile(content.encoding, newline, count, tuple(last), tuple(notes))


def _line_ends(text: str, newline: str) -> int:
    return text.count("\n") + (0 if newline else text.count("\r") - text.count("\r\n"))
