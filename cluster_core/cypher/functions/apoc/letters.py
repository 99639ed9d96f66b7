"""The conversions of ``apoc.text`` that depend on the kind or case of each character."""

import re
import unicodedata
from collections.abc import Callable
from functools import partial
from typing import Final
from urllib.parse import quote_plus

__all__ = [
    "BLANKS",
    "all_capitalized",
    "all_decapitalized",
    "between_separators",
    "camel_case",
    "capitalized",
    "cleaned",
    "constant_case",
    "decapitalized",
    "snake_case",
    "swapped_case",
    "upper_camel_case",
    "url_encoded",
]

BLANKS: Final = "".join(map(chr, range(0x21)))
"""The characters that Java's ``trim`` removes: the space, and the control characters below it."""

_DIGITS: Final = frozenset("0123456789")
_WORD: Final = re.compile(r"[^\W_]+")
_CAPITALIZED_ASCII: Final = re.compile(r"[A-Z][a-z0-9]*|[a-z0-9]+")
_SPACES: Final = re.compile(" +")
_UMLAUTS: Final = dict(zip("äöüÄÖÜß", ("ae", "oe", "ue") * 2 + ("ss",), strict=True))
_TABLE_ENTRIES_MAX: Final = 4_096


class _Table(dict[int, str]):
    """A table for ``str.translate``, which converts each character when it first occurs."""

    def __init__(self, convert: Callable[[str], str]) -> None:
        self._convert = convert

    def __missing__(self, point: int) -> str:
        if len(self) == _TABLE_ENTRIES_MAX:
            self.clear()
        converted = self[point] = self._convert(chr(point))
        return converted


def _recased(change: Callable[[str], str], character: str) -> str:
    """Change the case of a character, unless it would become several, as ``ß`` does."""
    return changed if len(changed := change(character)) == 1 else character


def _is_in_word(character: str) -> bool:
    return character.isalpha() or character in _DIGITS


def _is_other(category: str, character: str) -> bool:
    return character not in _DIGITS and unicodedata.category(character) != category


def _plain(character: str) -> str:
    """Characters are decomposed one by one: reordering a long run of marks is quadratic."""
    return "".join(_WORD.findall(unicodedata.normalize("NFD", _UMLAUTS.get(character, character))))


def _quoted(text: str) -> str:
    return quote_plus(text, "*", errors="replace").replace("~", "%7E")


_TITLE: Final = _Table(partial(_recased, str.title))
_LOWER: Final = _Table(partial(_recased, str.lower))
_SWAPPED: Final = _Table(partial(_recased, str.swapcase))
_PLAIN: Final = _Table(_plain)
_WORDS: Final = _Table(lambda it: it if _is_in_word(it) else " ")
_SLUG_WORDS: Final = _Table(lambda it: it if _is_in_word(it) or it == "_" else " ")
_NOT_CONSTANT: Final = _Table(lambda it: it if it != "_" and _is_other("Lu", it) else "")
_WORD_STARTS: Final = _Table(lambda it: f" {it}" if _is_other("Ll", it) else it)
_URL: Final = _Table(_quoted)


def _with_firsts(table: _Table, words: list[str]) -> list[str]:
    return [word and table[ord(word[0])] + word[1:] for word in words]


def capitalized(text: str) -> str:
    return text[:1].upper() + text[1:]


def decapitalized(text: str) -> str:
    return _with_firsts(_LOWER, [text])[0]


def all_capitalized(text: str) -> str:
    return " ".join(_with_firsts(_TITLE, text.split(" "))).strip(BLANKS)


def all_decapitalized(text: str) -> str:
    return " ".join(_with_firsts(_LOWER, text.split(" "))).strip(BLANKS)


def swapped_case(text: str) -> str:
    return text.translate(_SWAPPED)


def upper_camel_case(text: str) -> str:
    """A word consists of letters and ASCII digits."""
    return "".join(_with_firsts(_TITLE, text.translate(_WORDS).lower().split(" ")))


def camel_case(text: str) -> str:
    joined = upper_camel_case(text)
    return joined[:1].lower() + joined[1:]


def snake_case(text: str) -> str:
    """Each character but a lower-case letter or a digit starts a word, and stays in it."""
    if not text.translate(_NOT_CONSTANT):
        text = text.lower().replace("_", " ")
    words = [word.strip(BLANKS) for word in text.translate(_WORD_STARTS).split(" ")]
    return "-".join(filter(None, words)).lower().replace("--", "-")


def constant_case(text: str) -> str:
    """Each capital starts a word. A character outside ASCII separates words, but ``ß`` is SS."""
    return "_".join(_CAPITALIZED_ASCII.findall(text.replace("ß", "Ss"))).upper()


def cleaned(text: str) -> str:
    return text.translate(_PLAIN).lower()


def between_separators(text: str) -> list[str]:
    """Split at each run of characters other than letters, ASCII digits and underscores."""
    return _SPACES.split(text.strip(BLANKS).translate(_SLUG_WORDS))


def url_encoded(text: str) -> str:
    """Other alphabets may have more letters than a table holds, and each miss is slow."""
    return text.translate(_URL) if text.isascii() else _quoted(text)
