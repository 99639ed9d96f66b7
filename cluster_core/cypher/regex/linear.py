"""Matching with RE2, which never backtracks.

One search takes at most the length of the text times the size of the pattern. But each may read to
the end of the text before it settles on an early match, so all together can take quadratic time.
"""

from collections.abc import Iterator
from time import thread_time
from typing import Any, Final, TypeAlias

from cluster_core.cypher.regex.translation import refusal, translate

__all__ = ["STEPS_MAX", "Found", "Linear"]

STEPS_MAX: Final = 32 << 20
"""The longest search on the event loop, in bytes of the text times instructions of the pattern. A
step takes 10 ns at worst, and far less unless the pattern is contrived."""
_PADDED_LENGTH_MAX: Final = 8_192
"""The longest text that is padded on the event loop, at up to a microsecond for each character."""
_MEMORY_BYTES_MAX: Final = 2 << 20
"""The memory limit of one compiled pattern."""
_GROUPS_PER_STEP: Final = 16
"""RE2 copies the positions of all groups in a step. Each so many cost as much as the step."""
_SKIPPED: Final = r"(?:\C(?s:.)\C)*?"
"""In a padded text, a match must start at the first padding byte of a character."""

Found: TypeAlias = tuple[int, int, list[str | None]]
"""A match: its start and end in characters, and its text followed by that of each group."""


class Linear:
    """A pattern for whole texts, or for ``searching``. Raises CypherError if RE2 cannot run it."""

    slice_s: Final = 0.01
    """Its time on the event loop, which is enough for about two thousand matches."""

    def __init__(self, pattern: str, *, searching: bool) -> None:
        self.translation: Final = translate(pattern, searching=searching)
        anchors, text = self.translation.anchors, self.translation.pattern
        self.is_padded: Final = anchors.need_padding
        self._first_group = int(searching and self.is_padded)
        form = f"{_SKIPPED}({{}})" if self._first_group else "{}"
        self._program = self._for_empty_text = _compiled(form.format(text), captures=searching)
        if anchors.line_start is not None:
            text = self.translation.for_empty_text()
            self._for_empty_text = _compiled(form.format(text), captures=searching)
        self.groups: int = self._program.groups - self._first_group
        self.names = self.translation.group_numbers
        self.size: int = self._program.programsize * max(self.groups // _GROUPS_PER_STEP, 1)
        """The steps for each byte of the text."""
        self.work: int = self._program.programsize + self.translation.work + 30 * len(pattern)
        """The microseconds that compiling took."""

    def fits_slice(self, text: str) -> bool:
        return (len(text) <= _PADDED_LENGTH_MAX or not self.is_padded) and self.is_short(text)

    def is_short(self, text: str) -> bool:
        """Return True if one search takes at most ``STEPS_MAX``."""
        if (steps := self.size * (3 if self.is_padded else 1)) * len(text) > STEPS_MAX:
            return False
        return text.isascii() or steps * len(text.encode(errors="replace")) <= STEPS_MAX

    def matches(self, text: str, end_s: float = 0.0) -> bool:
        """This is one search, which cannot be interrupted at ``end_s``."""
        program = self._program if text else self._for_empty_text
        return program.fullmatch(self._encoded(text)) is not None

    def find_all(self, text: str, end_s: float) -> Iterator[Found]:
        """Yield the matches in order. Raises TimeoutError at the thread time ``end_s``."""
        raw, width = self._encoded(text), 3 if self.is_padded else 1
        program = self._program if text else self._for_empty_text
        search = program.match if self.is_padded else program.search
        first, *others = range(self._first_group, program.groups + 1)
        is_ascii = len(raw) == width * len(text)
        offset = position = 0  # ``offset`` in bytes is ``position`` in characters
        while (match := search(raw, offset)) is not None:
            if thread_time() > end_s:
                raise TimeoutError
            begin, finish = match.span(first)
            if is_ascii:
                start, position = begin // width, finish // width
            else:
                start = position + len(raw[offset:begin].decode()) // width
                position = start + len(raw[begin:finish].decode()) // width
            groups: list[str | None] = [text[start:position]]
            for low, high in map(match.span, others):
                groups.append(None if low < 0 else raw[low:high].decode()[width // 2 :: width])
            yield start, position, groups
            offset = finish
            if begin == finish:
                if position == len(text):
                    return
                offset += len(text[position].encode(errors="replace")) + width - 1
                position += 1

    def _encoded(self, text: str) -> bytes:
        padded = self.translation.anchors.padded(text) if self.is_padded else text
        return padded.encode(errors="replace")


def _compiled(pattern: str, *, captures: bool) -> Any:
    import re2

    options = re2.Options()
    options.max_mem, options.log_errors = _MEMORY_BYTES_MAX, False
    options.never_capture = not captures
    try:
        return re2.compile(pattern.encode(), options)
    except re2.error as error:
        raise refusal(error.args[0].decode(errors="replace")[:200]) from None
    finally:
        re2.purge()  # the library's own cache would keep 128 patterns
