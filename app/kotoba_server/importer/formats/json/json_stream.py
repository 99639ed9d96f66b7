"""Incremental JSON reader: steps through the outer arrays and objects, and parses one element at a
time with the standard library. Memory is bounded by the longest element.
"""

import json
import re
from collections.abc import Iterator
from typing import Any, Final, NoReturn

from cluster_core.files.decoding import DecodedText
from cluster_core.files.errors import Unreadable
from cluster_core.files.lines import ROW_BYTES_MAX
from cluster_core.files.unpacking import READ_ERRORS, Stream
from kotoba_server.connection.json_input import BadJson, read_json
from kotoba_server.importer.formats.text_files import decoded
from kotoba_server.importer.model.content import Document
from kotoba_server.importer.model.rows import BadRow

__all__ = ["JsonStream", "read_python_json"]

_PIECE_CHARACTERS: Final = 64 << 10
_TOKEN_MAX: Final = 32
"""A number or keyword this close to the end of the buffer may be cut off."""
_SPACE: Final = re.compile(r"[ \t\r\n]*")
_NON_FINITE_OR_STRING: Final = re.compile(r'("(?:[^"\\]|\\.)*+")|(-?Infinity)|NaN')
_decode: Final = json.JSONDecoder(parse_int=float, strict=False).raw_decode


class JsonStream:
    """A cursor in JSON. Its methods raise Unreadable."""

    def __init__(self, stream: Stream, encoding: str | None = None) -> None:
        self._encoding = encoding
        self._stream = stream
        self._content: DecodedText | None = None
        self._text = ""
        self._at = 0
        self._dropped = 0
        self._is_complete = False
        self._line, self._counted = 1, 0
        self._last_line = 0

    def peek(self) -> str:
        """Return the next character that is not white space, or "" at the end."""
        while True:
            space = _SPACE.match(self._text, self._at)
            assert space is not None
            self._at = space.end()
            if self._at < len(self._text) or not self._fill():
                return self._text[self._at : self._at + 1]

    def items(self) -> Iterator[str]:
        """Step through an array or an object, and yield each key, or "" in an array.

        The caller consumes each value.
        """
        closing = "]" if self._take("[{") == "[" else "}"
        if self.peek() == closing:
            self._at += 1
            return
        while True:
            key = ""
            if closing == "}":
                if self.peek() != '"':
                    self._fail("expecting a key in double quotes", self._at)
                key = _decode(self.skip())[0]
                self._take(":")
            yield key
            if self._take("," + closing) == closing:
                return

    def skip(self) -> str:
        """Consume one value, and return its text."""
        self.peek()
        while True:
            try:
                end = _decode(self._text, self._at)[1]
                if self._is_complete or end + _TOKEN_MAX < len(self._text):
                    begin, self._at = self._at, end
                    return self._text[begin:end]
            except RecursionError:
                self._fail("lists or objects are nested too deeply", self._at)
            except json.JSONDecodeError as error:
                is_cut = error.pos + _TOKEN_MAX > len(self._text) or "Unterminated" in error.msg
                if self._is_complete or not is_cut:
                    self._fail(error.msg.removesuffix(" starting at").lower(), error.pos)
            if len(self._text) - self._at > ROW_BYTES_MAX:
                line = self._line_at(self._at)
                raise Unreadable(f"line {line}: a value is longer than {ROW_BYTES_MAX >> 20} MiB")
            self._fill()

    def skip_items(self) -> None:
        """Consume one value, which may be a long array or object."""
        for _ in self.items() if self.peek() in ("[", "{") else [""]:
            self.skip()

    def document(self) -> Document:
        """Consume one value as a row. Lines increase, even if the file has only one."""
        self.peek()
        self._last_line = line = max(self._line_at(self._at), self._last_line + 1)
        text = self.skip()
        value: Any
        try:
            value = read_python_json(text)
        except BadJson as error:
            value = BadRow(line, str(error))
        return Document(line, value, self._dropped + self._at)

    def documents(self) -> Iterator[Document]:
        """Consume an array or an object, and yield each of its values as a row."""
        return (self.document() for _ in self.items())

    def top_level_documents(self) -> Iterator[Document]:
        """Yield the elements of the arrays at the top level, and the other values there."""
        while first := self.peek():
            yield from self.documents() if first == "[" else [self.document()]

    def _take(self, expected: str) -> str:
        found = self.peek()
        if not found or found not in expected:
            self._fail(f"expecting {' or '.join(map(repr, expected))}", self._at)
        self._at += 1
        return found

    def _fill(self) -> bool:
        if self._is_complete:
            return False
        self._line_at(self._at)
        rest = self._text[self._at :]
        try:
            self._content = self._content or decoded(self._stream, self._encoding)
            piece = self._content.read(max(_PIECE_CHARACTERS, len(rest)))
        except READ_ERRORS as error:
            raise Unreadable(f"cannot read on after line {self._line}: {error}") from None
        self._text = rest + piece
        self._dropped += self._at
        self._at = self._counted = 0
        self._is_complete = not piece
        return True

    def _line_at(self, position: int) -> int:
        self._line += self._text.count("\n", self._counted, position)
        self._counted = position
        return self._line

    def _fail(self, why: str, position: int) -> NoReturn:
        ahead = self._text[position : position + 20].partition("\n")[0]
        what = f"{why} at {ahead!r}" if position < len(self._text) else "the file ends too early"
        raise Unreadable(f"line {self._line_at(position)}: invalid JSON: {what}") from None


def read_python_json(text: str) -> Any:
    """Parse JSON that may have Infinity, and NaN for a missing value. Raises BadJson."""
    if "NaN" in text or "Infinity" in text:
        text = _NON_FINITE_OR_STRING.sub(_standard_json, text)
    return read_json(text)


def _standard_json(found: re.Match[str]) -> str:
    return f'{{"/":{{"float":"{found[2]}"}}}}' if found[2] else found[1] or "null"
