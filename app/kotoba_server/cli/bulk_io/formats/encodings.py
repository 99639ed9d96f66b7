"""Encoding detection: for Unicode by the first bytes, and for legacy code pages by the text."""

from __future__ import annotations

import json
import re
from typing import Final

from cluster_core.csv_input.errors import Unreadable

__all__ = ["example_in", "legacy_encoding", "unicode_encoding"]

_CODE_PAGES: Final = (
    *("cp1252", "cp1250", "cp1251", "cp1253", "cp1254", "cp1255", "cp1256", "koi8_r", "cp866"),
    *("cp932", "euc_jp", "gb18030", "big5", "cp949", "cp874", "mac_roman", "cp850"),
)
_LOWER: Final = "àáâãäåæçèéêëìíîïñòóôõöøùúûüÿœšžß"
_WESTERN: Final = re.compile(
    rf"[\0-\x7f{_LOWER}{_LOWER.upper()}€£¥¢§©®™°±²³µ·ºª«»¿¡½¼¾×÷…•´\xa0\u2013\u2014\u2018-\u201e]*"
)
_NOT_WESTERN: Final = re.compile(
    rf"""[{_LOWER}À-Þ]{{4}} | [a-z][À-ÖØ-ÞŠŽŒŸ] | [a-zA-Z][£¥¢§©±³¿¡½¼¾«»„\u201a][a-z]
    | (?<![\w'])[£¥©«®][{_LOWER}] | (?<![A-Za-zÀ-ÿ])[À-ÿ]{{3}}(?![A-Za-zÀ-ÿ])
    | [À-ÿ][¡-¿]{{2}} | [¡-¿][À-ÿ][¡-¿] | [øìù]\w*[áí] | [áí]\w*[øìù] | [a-z]ì[a-z] | [a-z]š[a-z]*Ÿ
    """,
    re.VERBOSE,
)
"""Sequences that other code pages yield when they are read as cp1252."""
_KANA: Final = re.compile("[ぁ-ヶ]{2}")
_HALF_WIDTH: Final = re.compile("[\uff61-\uff9f\ue000-\uf8ff]")
_CYRILLIC_WORD: Final = re.compile(r"\b[\u0401\u0410-\u042f][\u0430-\u0457]{3,}\b")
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


def legacy_encoding(evidence: bytes, line: int) -> str:
    """Choose the code page of lines that are not UTF-8, the first of which is ``line``.

    Most files have only a few accented names, too few for statistics, so the common code pages are
    first tested by their spelling. Raises Unreadable if several remain plausible.
    """
    western = _decoded(evidence, "cp1252")
    if western and _WESTERN.fullmatch(western):
        doubts = len(_NOT_WESTERN.findall(western))
        if 50 * doubts <= len(_WORD.findall(western)):
            return "cp1252"
    japanese = _decoded(evidence, "cp932")
    if _KANA.search(japanese) and len(_HALF_WIDTH.findall(japanese)) < len(_KANA.findall(japanese)):
        return "cp932"
    cyrillic = _decoded(evidence, "cp1251")
    words = _WORD.findall(cyrillic)
    if len(words) > 1 and all(map(_CYRILLIC_WORD.fullmatch, words)):
        return "cp1251"
    return _by_statistics(evidence, line)


def _by_statistics(evidence: bytes, line: int) -> str:
    from charset_normalizer import from_bytes

    words = b" ".join(re.findall(rb"[A-Za-z]{0,20}(?:[\x80-\xff][@-~]*)+", evidence))
    matches = list(from_bytes(words, cp_isolation=list(_CODE_PAGES), preemptive_behaviour=False))
    matches = [one for one in matches if _decoded(evidence, one.encoding)]
    if matches and sum(byte > 0x7F for byte in words) >= _EVIDENCE_BYTES:
        best, *others = matches
        if all(
            one.chaos >= best.chaos + _CHAOS_MARGIN
            or one.coherence <= best.coherence - _COHERENCE_MARGIN
            for one in others
        ):
            return best.encoding
    readings: dict[str, str] = {}
    for name in (*(one.encoding for one in matches), *_CODE_PAGES):
        if text := _decoded(evidence, name):
            readings.setdefault(example_in(text), name)
    choices = ", ".join(f"{name} reads {text!r}" for text, name in list(readings.items())[:6])
    raise Unreadable(
        f"line {line} is not UTF-8, and its encoding is unclear; give --encoding ({choices})"
    )


def example_in(text: str) -> str:
    """Return the first word that is not ASCII."""
    found = _WORD.search(text)
    return found[0][:30] if found else ""


def _decoded(evidence: bytes, encoding: str) -> str:
    try:
        return evidence.decode(encoding)
    except UnicodeDecodeError:
        return ""
