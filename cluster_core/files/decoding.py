"""Text decoding: what a byte order mark says, or else a given encoding, or else UTF-8.

Nothing is guessed. Bytes that are not valid in that encoding end the reading, with their line.
"""

import codecs
import io
import json
import re
from typing import Final

from cluster_core.files.errors import Unreadable
from cluster_core.files.unpacking import MAGIC_BYTES, Stream

__all__ = ["DecodedText", "encoding_of"]

_MARKS: Final = (codecs.BOM_UTF8, codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE, codecs.BOM_UTF32_BE)
"""The mark of UTF-32-LE begins with that of UTF-16-LE."""
_WIDE: Final = re.compile(rb"[^\r\n]*[\r\n]?\0")
"""UTF-16 without a mark may be valid UTF-8, but has zero bytes in its first line."""
_INVALID: Final = "kotoba-invalid"
"""Invalid bytes become a surrogate. An exception would lose the lines before them."""
codecs.register_error(_INVALID, lambda error: ("\udcff", getattr(error, "end", 0)))


def encoding_of(head: bytes, given: str | None = None) -> str:
    """Return the encoding of a text that begins with ``head``."""
    return json.detect_encoding(head) if head.startswith(_MARKS) else given or "utf-8"


class _Borrowed(io.TextIOWrapper):
    """Leaves the stream open, for its owner."""

    def close(self) -> None:
        pass


class DecodedText:
    """The text of ``stream``. Its methods raise Unreadable with ``advice``, and ``READ_ERRORS``.

    ``newline`` is the argument of ``open``.
    """

    def __init__(
        self,
        stream: Stream,
        given: str | None = None,
        *,
        newline: str | None = "",
        advice: str = "save it as UTF-8",
    ) -> None:
        head = stream.peek(MAGIC_BYTES)
        self.encoding: Final = encoding_of(head, given)
        self._advice = advice
        self._text = _Borrowed(stream, self.encoding, _INVALID, newline)
        self._feeds = self._returns = 0
        if self.encoding == "utf-8" and _WIDE.match(head):
            raise self._refusal()

    def read(self, size: int = -1) -> str:
        try:
            return self._checked(self._text.read(size))
        except UnicodeError:  # of a codec that takes no error handler, or needs a mark
            raise self._refusal() from None

    def readline(self, size: int) -> str:
        return self._checked(self._text.readline(size))

    def readlines(self, hint: int, /) -> list[str]:
        self._checked("".join(lines := self._text.readlines(hint)))
        return lines

    def _checked(self, text: str) -> str:
        end = len(text)
        if not text.isascii():
            try:
                text.encode()
            except UnicodeEncodeError as error:
                end = error.start
        self._feeds += text.count("\n", 0, end)
        if not self._feeds:  # Lines may end with a lone CR.
            self._returns += text.count("\r", 0, end)
        if end < len(text):
            raise self._refusal()
        return text

    def _refusal(self) -> Unreadable:
        line, name = 1 + (self._feeds or self._returns), self.encoding.removesuffix("-sig").upper()
        return Unreadable(f"line {line}: not {name}; {self._advice}")
