"""Line reader: decodes UTF-8, counts lines and bytes, and bounds the length of a line."""

import re
from typing import Final

from cluster_core.files.errors import Unreadable
from cluster_core.files.unpacking import BUFFER_BYTES, READ_ERRORS, Stream

__all__ = ["NO_UTF8", "ROW_BYTES_MAX", "Lines"]

ROW_BYTES_MAX: Final = 8 << 20
"""Maximum size of a row. It exceeds the JSON of the largest entity, unless that consists only of
control characters.
"""
NO_UTF8: Final = "not UTF-8"
_ENDS_WITH_CR: Final = re.compile(rb'(?:[^"\r\n]|"[^"]*")*\r+[^\r\n]')
_UTF16: Final = re.compile(rb"\xff\xfe|\xfe\xff|[^\0]\0[^\0]\0|\0[^\0]\0[^\0]")


class Lines:
    """An iterator over decoded lines, with their line ends. It raises Unreadable."""

    def __init__(self, stream: Stream, bytes_max: int = ROW_BYTES_MAX) -> None:
        assert bytes_max <= ROW_BYTES_MAX
        self.number = 0
        self.offset = 0
        self.bytes_max: Final = bytes_max
        self._stream = stream
        self._ends_with_cr = False
        self._broken = False

    def __iter__(self) -> Lines:
        return self

    def __next__(self) -> str:
        try:
            if not self.number:
                self._inspect(self._stream.peek(BUFFER_BYTES))
            raw = self._to_cr() if self._ends_with_cr else self._stream.readline(self.bytes_max + 1)
        except READ_ERRORS as error:
            raise Unreadable(f"cannot read on after line {self.number}: {error}") from None
        if not raw:
            raise StopIteration
        if len(raw) > self.bytes_max:
            raise Unreadable(f"line {self.number + 1} is longer than {self.bytes_max >> 20} MiB")
        self.number += 1
        self.offset += len(raw)
        if self.number == 1:
            raw = raw.removeprefix(b"\xef\xbb\xbf")
        try:
            return str(raw, "utf-8")
        except UnicodeDecodeError:
            self._broken = True
            return str(raw, "utf-8", "replace")

    def _inspect(self, head: bytes) -> None:
        """Recognize UTF-16, and the lone CR with which spreadsheets for macOS end a line."""
        if _UTF16.match(head):
            raise Unreadable("line 1: not UTF-8 but UTF-16; save the file as UTF-8")
        self._ends_with_cr = _ENDS_WITH_CR.match(head) is not None

    def _to_cr(self) -> bytes:
        line = bytearray()
        while len(line) <= self.bytes_max and not line.endswith(b"\r"):
            if not (ahead := self._stream.peek(1)):
                break
            line += self._stream.read(ahead.find(b"\r") + 1 or len(ahead))
        return bytes(line)

    def had_invalid_utf8(self) -> bool:
        """Return whether a line since the previous call was invalid UTF-8."""
        broken, self._broken = self._broken, False
        return broken
