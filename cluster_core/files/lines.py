"""Line reader: counts lines and bytes, and bounds the length of a line."""

import re
from typing import Final

from cluster_core.files.decoding import DecodedText, encoding_of
from cluster_core.files.errors import Unreadable
from cluster_core.files.unpacking import BUFFER_BYTES, READ_ERRORS, Stream

__all__ = ["ROW_BYTES_MAX", "Lines"]

ROW_BYTES_MAX: Final = 8 << 20
"""Maximum size of a row. It exceeds the JSON of the largest entity, unless that consists only of
control characters.
"""
_ENDS_WITH_CR: Final = re.compile(r'(?:[^"\r\n]|"[^"]*")*\r+[^\r\n]')


class Lines:
    """An iterator over decoded lines, with their line ends. It raises Unreadable.

    Sizes are in bytes of UTF-8.
    """

    def __init__(self, stream: Stream, bytes_max: int = ROW_BYTES_MAX) -> None:
        assert bytes_max <= ROW_BYTES_MAX
        self.number = 0
        self.offset = 0
        self.bytes_max: Final = bytes_max
        self._stream = stream
        self._text: DecodedText | None = None

    def __iter__(self) -> Lines:
        return self

    def __next__(self) -> str:
        try:
            self._text = self._text or self._open()
            line = self._text.readline(self.bytes_max + 1)
        except READ_ERRORS as error:
            raise Unreadable(f"cannot read on after line {self.number}: {error}") from None
        if not line:
            raise StopIteration
        size = len(line) if line.isascii() else len(line.encode())
        if size > self.bytes_max:
            raise Unreadable(f"line {self.number + 1} is longer than {self.bytes_max >> 20} MiB")
        self.number += 1
        self.offset += size
        return line

    def _open(self) -> DecodedText:
        """Recognize the lone CR with which spreadsheets for macOS end a line."""
        head = self._stream.peek(BUFFER_BYTES)
        ends_with_cr = _ENDS_WITH_CR.match(head.decode(encoding_of(head), "ignore"))
        return DecodedText(self._stream, newline="\r" if ends_with_cr else "\n")
