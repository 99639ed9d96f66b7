"""Encoding detection: for Unicode by the first bytes, and for legacy code pages by the text."""

import json
import re
from collections import Counter
from operator import attrgetter
from typing import Final, NamedTuple

from cluster_core.files.errors import Unreadable
from kotoba_server.importer.formats.spelling import languages_of

__all__ = ["example_in", "legacy_encoding", "unicode_encoding"]

_ALPHABETIC: Final = (
    *("cp1252", "cp1250", "iso8859_2", "cp1254", "cp1257", "iso8859_15", "mac_roman", "cp850"),
    *("cp852", "cp1251", "koi8_r", "cp866", "cp1253", "iso8859_7", "cp1255"),
)
"""The code pages whose languages have spelling rules, the more common first."""
_OTHERS: Final = ("cp1256", "cp932", "euc_jp", "gb18030", "big5", "cp949", "cp874")
_WORD_BYTES: Final = re.compile(rb"[A-Za-z\x80-\xff]{1,60}")
_WORDS_MAX: Final = 1_000
_MISSPELT_COST: Final = 4
"""The cost of a word that no language spells so. One outside the main language costs 1."""
_LEAD: Final = 6
"""A reading that costs this much less than another is clearly better."""
_KANA: Final = re.compile("[ぁ-ヶ]{2}")
_HALF_WIDTH: Final = re.compile("[\uff61-\uff9f\ue000-\uf8ff]")
_WORD: Final = re.compile(r"\w{0,15}[^\0-\x7f]+\w{0,15}")
_CHAOS_MARGIN: Final = 0.03
_COHERENCE_MARGIN: Final = 0.1
_EVIDENCE_BYTES: Final = 40
"""Non-ASCII bytes below which letter statistics say too little."""


def unicode_encoding(head: bytes) -> str:
    """Return the Unicode encoding that a byte order mark or zero bytes indicate, or else UTF-8."""
    found = json.detect_encoding(head)
    if found == "utf-8" and (ends := head.count(b"\n")):
        for encoding in ("utf-16-le", "utf-16-be"):
            text = head.decode(encoding, "replace")
            if 2 * text.count("\n") > ends:
                return encoding
    return found


class _Reading(NamedTuple):
    """The words beyond ASCII in one code page, and how well they are spelled."""

    encoding: str
    words: tuple[str, ...]
    misspelt: int
    cost: int


def legacy_encoding(evidence: bytes, line: int) -> str:
    """Choose the code page of lines that are not UTF-8, the first of which is ``line``.

    Most files have only a few accented names, too few for statistics, so spelling is tested first.
    Raises Unreadable if several code pages remain plausible.
    """
    readings = _readings(evidence)
    if found := _japanese(evidence) or _western(readings) or _best_spelled(readings):
        return found
    ranked, is_clear = _by_statistics(evidence)
    spelled = [reading.encoding for reading in readings if _is_plausible(reading)]
    agreed = [_decoded(evidence, name) for name in (*spelled[:1], *_OTHERS)]
    if is_clear and _decoded(evidence, ranked[0]) in agreed:
        return ranked[0]
    choices = _choices(evidence, [*spelled, "cp1252", *ranked, *_ALPHABETIC, *_OTHERS])
    raise Unreadable(
        f"line {line} is not UTF-8, and its encoding is unclear; give --encoding ({choices})"
    )


def _words(evidence: bytes) -> list[bytes]:
    found = dict.fromkeys(word for word in _WORD_BYTES.findall(evidence) if not word.isascii())
    return list(found)[:_WORDS_MAX]


def _readings(evidence: bytes) -> list[_Reading]:
    """Return the readings in alphabetic code pages, the best spelled first."""
    raw = _words(evidence)
    readings = [_reading(raw, name) for name in _ALPHABETIC if _decoded(evidence, name)]
    return sorted(readings, key=attrgetter("cost"))


def _reading(raw: list[bytes], encoding: str) -> _Reading:
    words = tuple(word.decode(encoding) for word in raw)
    languages = [found for word in words if (found := languages_of(word, encoding))]
    counts = Counter(name for found in languages for name in found)
    foreign = len(languages) - max(counts.values(), default=0)
    misspelt = len(words) - len(languages)
    return _Reading(encoding, words, misspelt, foreign + _MISSPELT_COST * misspelt)


def _is_plausible(reading: _Reading) -> bool:
    return 4 * reading.misspelt <= len(reading.words)


def _western(readings: list[_Reading]) -> str | None:
    """Choose cp1252, by far the most common code page, unless another reading is better."""
    western = next((reading for reading in readings if reading.encoding == "cp1252"), None)
    if western is None:
        return None
    for rival in readings:
        if rival.words != western.words and rival.cost < western.cost:
            is_far_ahead = rival.cost + _LEAD <= western.cost
            if is_far_ahead or rival.cost == 0 or rival.misspelt < western.misspelt:
                return None
    if _is_plausible(western):
        return "cp1252"
    text = "".join(western.words)  # It may be in a language without rules here.
    return "cp1252" if text.isalpha() and 2 * sum(map(str.isascii, text)) > len(text) else None


def _japanese(evidence: bytes) -> str | None:
    text = _decoded(evidence, "cp932")
    return "cp932" if len(_HALF_WIDTH.findall(text)) < len(_KANA.findall(text)) else None


def _best_spelled(readings: list[_Reading]) -> str | None:
    """Choose the reading that is plausible and leads all others."""
    best = readings[0]
    alike = {reading.encoding for reading in readings if reading.words == best.words}
    is_flawless = best.cost == 0 and len(best.words) > 1
    if "cp1252" in alike or (is_flawless and alike & {"cp1251", "cp1253"}):
        lead = 1
    else:
        lead = _MISSPELT_COST if is_flawless and len(best.words) > 3 else _LEAD
    has_lead = all(
        best.cost + lead <= other.cost for other in readings if other.encoding not in alike
    )
    has_words = sum(map(len, best.words)) > 4 * len(best.words)  # not ideographs in two bytes
    return best.encoding if has_lead and has_words and _is_plausible(best) else None


def _by_statistics(evidence: bytes) -> tuple[list[str], bool]:
    """Rank the code pages by letter statistics, and return whether the first is clearly best."""
    from charset_normalizer import from_bytes

    words = b" ".join(re.findall(rb"[A-Za-z]{0,20}(?:[\x80-\xff][@-~]*)+", evidence))
    found = from_bytes(words, cp_isolation=[*_ALPHABETIC, *_OTHERS], preemptive_behaviour=False)
    matches = [match for match in found if _decoded(evidence, match.encoding)]
    is_clear = bool(matches) and sum(byte > 0x7F for byte in words) >= _EVIDENCE_BYTES
    is_clear = is_clear and all(
        other.chaos >= matches[0].chaos + _CHAOS_MARGIN
        or other.coherence <= matches[0].coherence - _COHERENCE_MARGIN
        for other in matches[1:]
    )
    if is_clear and matches[0].encoding == "cp874":  # Chinese and Korean can pass for Thai.
        is_clear = any(len(run) % 2 for run in re.findall(rb"[\x80-\xff]+", evidence))
    return [match.encoding for match in matches], is_clear


def _choices(evidence: bytes, names: list[str]) -> str:
    """Show how code pages read a word on which the first two disagree."""
    texts: dict[str, str] = {}
    for name in names:
        texts.setdefault(_decoded(evidence, name), name)
    names, words = [name for text, name in texts.items() if text], _words(evidence)
    differing = (word for word in words if len({_decoded(word, name) for name in names[:2]}) > 1)
    word = next(differing, words[0])
    readings: dict[str, str] = {}
    for name in names:
        readings.setdefault(word.decode(name, "replace")[:30], name)
    return ", ".join(f"{name} reads {text!r}" for text, name in list(readings.items())[:6])


def example_in(text: str) -> str:
    """Return the first word that is not ASCII."""
    found = _WORD.search(text)
    return found[0][:30] if found else ""


def _decoded(evidence: bytes, encoding: str) -> str:
    try:
        return evidence.decode(encoding)
    except UnicodeDecodeError:
        return ""
