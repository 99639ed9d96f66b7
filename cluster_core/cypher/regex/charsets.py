"""The character classes of ``java.util.regex``, as sets of code points."""

import re
from bisect import bisect_right
from collections.abc import Iterable
from functools import cache, lru_cache
from itertools import chain
from typing import Final, TypeAlias

__all__ = [
    "ANY",
    "CharSet",
    "complement",
    "folded_character",
    "folded_range",
    "includes",
    "intersection",
    "named",
    "of",
    "predefined",
    "union",
]

CharSet: TypeAlias = tuple[tuple[int, int], ...]
"""Sorted, disjoint, inclusive ranges of code points."""

_LAST: Final = 0x10FFFF
ANY: Final[CharSet] = ((0, _LAST),)


def union(sets: Iterable[CharSet]) -> CharSet:
    merged: list[tuple[int, int]] = []
    for low, high in sorted(chain.from_iterable(sets)):
        if merged and low <= merged[-1][1] + 1:
            merged[-1] = merged[-1][0], max(high, merged[-1][1])
        else:
            merged.append((low, high))
    return tuple(merged)


def complement(chars: CharSet) -> CharSet:
    lows = (0, *(high + 1 for _, high in chars))
    highs = (*(low - 1 for low, _ in chars), _LAST)
    return tuple((low, high) for low, high in zip(lows, highs, strict=True) if low <= high)


def intersection(one: CharSet, other: CharSet) -> CharSet:
    return complement(union((complement(one), complement(other))))


def includes(whole: CharSet, part: CharSet) -> bool:
    places = ((bisect_right(whole, (low, _LAST)), high) for low, high in part)
    return all(place and high <= whole[place - 1][1] for place, high in places)


def of(ranges: str) -> CharSet:
    """Return the set that a string such as ``"a-z_"`` lists."""
    pairs = re.findall(r"(.)(?:-(.))?", ranges, re.DOTALL)
    return union(((ord(low), ord(high or low)),) for low, high in pairs)


# Named classes

_POSIX: Final = {
    "ASCII": "\0-\x7f",
    "Alnum": "a-zA-Z0-9",
    "Alpha": "a-zA-Z",
    "Blank": " \t",
    "Cntrl": "\0-\x1f\x7f",
    "Digit": "0-9",
    "Graph": "!-~",
    "Lower": "a-z",
    "Print": " -~",
    "Punct": "!-/:-@[-`{-~",
    "Space": " \t-\r",
    "Upper": "A-Z",
    "XDigit": "0-9a-fA-F",
}
_PREDEFINED: Final = {
    "d": "0-9",
    "s": " \t-\r",
    "w": "a-zA-Z0-9_",
    "h": " \t\xa0\u1680\u180e\u2000-\u200a\u202f\u205f\u3000",
    "v": "\n-\r\x85\u2028\u2029",
}
_WHITE_SPACE: Final = "\t-\r \x85\xa0\u1680\u2000-\u200a\u2028\u2029\u202f\u205f\u3000"
_OTHER_WORD_CHARACTERS: Final = (
    "\u200c\u200d\u24b6-\u24e9\U0001f130-\U0001f149\U0001f150-\U0001f169\U0001f170-\U0001f189"
)
"""The joiners, and the alphabetic characters that are neither letters, marks nor numbers."""
_CATEGORY: Final = re.compile("L[ultmo]?|M[nec]?|N[dlo]?|Z[slp]?|C[cf]|P[dsecoif]?|S[mcko]?")
_ALIASES: Final = {"Letter": "L", "Digit": "Nd", "Punctuation": "P", "Control": "Cc"}
_BINARY_PROPERTIES: Final = ("IsAlphabetic", "IsIdeographic", "IsWhite_Space", "IsWhiteSpace")


def predefined(letter: str, *, unicode: bool) -> CharSet:
    r"""Return ``\d``, ``\s``, ``\w``, ``\h`` or ``\v``; for a capital letter, the complement."""
    if letter.isupper():
        return complement(predefined(letter.lower(), unicode=unicode))
    if not unicode or letter in "hv":
        return of(_PREDEFINED[letter])
    if letter == "w":
        return union((_unicode("L", "M", "Nd", "Nl", "Pc"), of(_OTHER_WORD_CHARACTERS)))
    return _unicode("Nd") if letter == "d" else of(_WHITE_SPACE)


def named(name: str, *, ignore_case: bool, unicode: bool) -> CharSet:
    r"""Return ``\p{name}``, or the empty set if that class is not supported."""
    if name in _POSIX:
        cased = ignore_case and name in ("Lower", "Upper")
        return () if unicode and name != "ASCII" else of(_POSIX["Alpha" if cased else name])
    if name.startswith("Is") and name[2:] in _ALIASES:
        return _unicode(_ALIASES[name[2:]])
    category = re.sub("^(Is|gc=|general_category=)", "", name)
    if _CATEGORY.fullmatch(category):
        cased = ignore_case and category in ("Lu", "Ll", "Lt")
        return _unicode("Lu", "Ll", "Lt") if cased else _unicode(category)
    if block := re.fullmatch("(?:In|blk=|block=)([A-Za-z0-9 _-]{3,60})", name):
        return (
            ()
            if re.search("(?i)private|surrogate|no.?block", name)
            else _property(f"Block={block[1]}")
        )
    if name in _BINARY_PROPERTIES:
        return _property(name[2:])
    script = re.fullmatch("(?:Is|sc=|script=)([A-Za-z_]{3,30})", name)
    return _unicode(script[1].title()) if script and script[1].title() != "Any" else ()


@lru_cache(maxsize=256)
def _unicode(*names: str) -> CharSet:
    """Read general categories or scripts from RE2's tables; empty if one is unknown."""
    import re2

    options = re2.Options()
    options.log_errors = False
    try:
        runs = re2.compile(("[" + "".join(rf"\p{{{it}}}" for it in names) + "]+").encode(), options)
    except re2.error:
        return ()
    found = (match.group().decode() for match in runs.finditer(_assigned_planes()))
    return tuple((ord(run[0]), ord(run[-1])) for run in found)


@lru_cache(maxsize=256)
def _property(name: str) -> CharSet:
    """Read a block or a binary property, which RE2 lacks; empty if it is unknown."""
    import regex

    try:
        runs = regex.findall(rf"\p{{{name}}}+", _assigned_planes().decode(), concurrent=False)
    except regex.error:
        return ()
    return tuple((ord(run[0]), ord(run[-1])) for run in runs)


@cache
def _assigned_planes() -> bytes:
    """All code points in order, without surrogates and the empty or private planes. Each gap has
    an unassigned or private code point beside it, so no run of a supported class spans one."""
    points = chain(range(0xD800), range(0xE000, 0x34000), range(0xE0000, 0xE0200))
    return "".join(map(chr, points)).encode()


# Case-insensitive matching


def folded_character(point: int, *, unicode: bool, in_run: bool = False) -> CharSet:
    """Return the characters that match a literal when case is ignored.

    Java folds a letter that has no upper case (``ß``) only ``in_run``, next to another literal.
    """
    if not unicode:
        return folded_range(point, point, unicode=False)
    upper, folded = _cases().get(point, (point, point))
    if upper == folded and not in_run:
        return ((point, point),)
    return union(((it, it),) for it in (folded, *_by_folded().get(folded, ())))


def folded_range(low: int, high: int, *, unicode: bool) -> CharSet:
    """Return the characters that match a range when case is ignored."""
    pairs = _case_pairs(unicode)
    inside = pairs[bisect_right(pairs, (low, -1)) : bisect_right(pairs, (high, _LAST))]
    return union((((low, high),), tuple((point, point) for _, point in inside)))


@cache
def _case_pairs(unicode: bool) -> list[tuple[int, int]]:
    """Sorted pairs of a character and another that matches wherever the first does."""
    if not unicode:
        return [(point, point ^ 0x20) for point in range(128) if chr(point).isalpha()]
    return sorted({(case, point) for point, cases in _cases().items() for case in cases})


@cache
def _by_folded() -> dict[int, list[int]]:
    points: dict[int, list[int]] = {}
    for point, (_, folded) in _cases().items():
        points.setdefault(folded, []).append(point)
    return points


@cache
def _cases() -> dict[int, tuple[int, int]]:
    """For each cased character: its simple upper case, and the lower case of that."""
    cases = {}
    for char in map(chr, chain(range(0x2E00), range(0xA640, 0xAC00), range(0xFB00, 0x1F000))):
        if char.lower() != char.upper():
            upper = next(it for it in (char.upper(), char.title(), char) if len(it) == 1)
            cases[ord(char)] = ord(upper), ord(upper.lower()[0])
    return cases
