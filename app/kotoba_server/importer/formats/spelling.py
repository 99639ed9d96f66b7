"""Spelling rules that tell a word from the same bytes in a wrong code page.

Code pages differ in a few letters: ``Győr`` in cp1250 is ``Gyõr`` in cp1252. A table has too few
such words for letter statistics, but a wrong reading seldom obeys the rules of any one language.
"""

import re
from functools import cache
from typing import Final

__all__ = ["languages_of"]

_V: Final = "[aeiouyáéíóúýàèìòùâêîôûäëïöüåæøõãāēīūėęąųěůőűăı]"
_C: Final = "[b-df-hj-np-tv-xzçñčćšžđłńřďťňľĺķļņģşţśźżğ]"
_ODD_CARON: Final = f"čs$|{_V}čr|{_C}ň({_C}|$)"
_RULES: Final = {
    # A language's letters beyond ASCII, and the sequences that it lacks or has very seldom.
    "Albanian": ("çë", f"w|{_V}ë.|ë{_V}"),
    "Catalan": ("àçéèíïóòúü", f"[kwj].*[èò]|[èò].*[kwj]|^è|[aeo]è|è[aeo]|[aeou]ò|ç[ei]|{_C}ï"),
    "Danish": (
        "åæøéóòèüäö",
        f"[aiou]æ|æ[aiou]|[aiou][øè]|ø[aouáí]|[bp]øe[tzd]|{_V}.*ø(i|e[^rn])|[èò](?!n?$)|c[åø]$",
    ),
    "Dutch": ("áéèëíïóöúü", f"{_C}[ëï]|{_V}è|è(?!{_C}+e|s?$)"),
    "Estonian": ("äöõüšž", f"[cqwxy].*õ|õ.*[cqwxy]|õs?$|[sz]õ.*z|{_C}š{_C}"),
    "French": (
        "àâæçéèêëîïôœùûüÿ",
        f"à.|(?<!o)ù|ù.|[ao]è|è(?!{_C}+[eé]|s$|[gq]ue)|^è[^vrbt]|â(?![bcfglmnprtv])|î(?![clmnt])"
        f"|ê(?![cflmnpqtv])|[aeio]ê|û(?![clmrt]|$)|ç(?![aouûâô])|{_C}[ëï]|[iu]æ|æ$|œ(?![uidnlb])"
        "|[kjw].*[âêîû]|[âêîû].*([kjw]|[ai]s$)",
    ),
    "German": ("äöüßé", "^ß"),
    "Icelandic": (
        "áæðéíóöúýþø",
        f"^ð|ø{_V}|{_V}ø|[kpst]ð|dþ|þ(?!{_V}|[rvj])|[zcwq]|iæ|ý.*ý|{_V}þ[ai]|{_V}.*ý(?!$|sl|r|l[ai]$|n[ai]$)|(?<![nrd])ý$",
    ),
    "Irish": ("áéíóú", "[jqwxyz]"),
    "Italian": ("àèéìíòóù", "[àèìòù].|[aeo][èì]|[kjw].*[èì]"),
    "Portuguese": (
        "áâãàçéêíóôõúü",
        "ã(?![oe]|s?$|zi)|õ(?!e)|ç(?![aouáãâõóôú])|^ç|â(?![mn])|à(?!s?$|qu)|ê[eiou]|^ê[^nx]"
        "|[kw].*[âê]|[âê].*(ij|w)",
    ),
    "Scottish Gaelic": ("àèìòù", f"[jkqvwxyz]|{_V}.*[àèìòù]|[èì](?![aiou]|.[ei])"),
    "Spanish": ("áéíñóúü", f"ñ(?!{_V})|(?!r){_C}ñ"),
    "Swedish": ("åäöéü", ""),
    "Croatian": ("čćđšž", f"[qwxy]|ch|[čć]{{2}}|{_C}[čćšž]{_C}{{2}}|{_C}[čšž]$|{_ODD_CARON}"),
    "Czech": (
        "áčďéěíňóřšťúůýž",
        f"(?<![bdfmnptv])ě|ů{_V}|{_V}ů|^ů|[ďťň][eiěí]|ř[yý]|[jlnrs]ř|{_C}ř(?!{_V}|[bt])"
        f"|řj|{_ODD_CARON}",
    ),
    "Hungarian": ("áéíóöőúüű", "ő[uo]"),
    "Latvian": ("āčēģīķļņšūž", "[qwxy]|[āēīū][aeou]|[eio]ē|[ģķ]$|ch|nņ"),
    "Lithuanian": ("ąčęėįšųūž", f"[qwx]|č[aeou]$|ą{_V}|{_V}ė|ų.|ię|.į.|{_V}čr|čs"),
    "Polish": ("ąćęłńóśźż", f"[qvx]|[ńćśźąę]{_V}|^[ąęń]|{_C}ń|[aeou][ąę]"),
    "Romanian": ("ăâîşţ", "[qwy]|ăo|[âî]$"),
    "Slovak": (
        "áäčďéíĺľňóôŕšťúýž",
        f"[ďťňľ][eií]|(?<![dhkstž])ĺ|(?<![kmtv])ŕ|ŕr|(?<![bmpv])ä|{_ODD_CARON}",
    ),
    "Turkish": ("âçğıîöşûü", f"[qwx]|^ğ|{_C}ğ|[^ghkl][âû]|î.."),
    "Cyrillic": (
        "абвгдеёжзийклмнопрстуфхцчшщъыьэюяђєѓіїјљњћќўџґ",
        "[a-z]|^[ьы]|[аеиоуыэюя][ьъы]|[бвгджзклмнпрстфхцчшщ]й|^[^аеёиоуыэюяієїър]{3,}$",
    ),
    "Greek": (
        "αβγδεζηθικλμνξοπρσςτυφχψωάέήίόύώϊϋΐ",
        "[a-z]|ς.|[άέήίόύώ].*[άέήίόύώ]|[βγδζθκλμνξπρστφχψ]{4}",
    ),
    "Hebrew": ("".join(map(chr, range(0x5D0, 0x5EB))), "[a-z]|[ךםןףץ].|.[כמנ]$"),
}
_MISSPELT: Final = {
    name: re.compile(f"[^a-z{letters}]" + f"|{absent}" * bool(absent))
    for name, (letters, absent) in _RULES.items()
}
_UNSTRESSED_GREEK: Final = re.compile("[Α-Ω]?[α-ω]{5,}")
_LETTER: Final = r"[^\W\d_ªºµ¹²³¼½¾ƒˆˇ]"
_WORD: Final = re.compile(f"{_LETTER}+")
_MISPLACED_SIGN: Final = re.compile(
    rf"""(?!{_LETTER})[^\0-\x7f€£¥¢§©®™°±¹²³µ·ºª«»¿¡½¼¾×÷…•´\xa0\xad\u2013\u2014\u2018-\u201e]
    | (?!£[mk]$)[£¥¢§©®±¹³½¼¾ºª]{_LETTER}(?<![A-Z]) | [£¥©®]{_LETTER}{{2}} | µ{_LETTER}{{4}}
    | {_LETTER}[£¥¢§±¿¡½¼¾„\u201a] | {_LETTER}{{3}}[ºª¹³] | {_LETTER}·$
    | {_LETTER}[«»“”•µ€²°÷™]{_LETTER}(?<![A-Z]) | ^\u2019[α-ω]
    | (?![\xa0«»])[¡-¿×÷]{{2}} | [À-ÿ][¡-©¯-¹¼-¿] | [¢-©®-¸¼-¾][À-ÿ]
    """,
    re.VERBOSE,
)
"""A rare sign, or one that stands where a letter would: before, after or inside a word."""
_ACCENTS_ONLY: Final = re.compile("[ß-ÿ]{4}|^[ß-ž]{3,}$")
_NAME_PREFIX: Final = re.compile("^(?:Ma?c|D[aei]|L[ae]|[dlnth])(?=[A-ZÀ-Þ])")


def languages_of(text: str, encoding: str) -> frozenset[str]:
    """Return the languages of a code page that can spell ``text``, a word and the signs around it.

    >>> sorted(languages_of("Győr", "cp1250")), sorted(languages_of("Gyõr", "cp1252"))
    (['Hungarian'], [])
    """
    if _MISPLACED_SIGN.search(text):
        return frozenset()
    found = set(_written_in(encoding))
    for whole in _WORD.findall(text):
        if whole.isascii() or len(text) == 1:
            continue
        word = _NAME_PREFIX.sub("", whole)
        lower = word.replace("İ", "i").lower()
        if (
            not _has_usual_case(word)
            or _ACCENTS_ONLY.search(lower)
            or _UNSTRESSED_GREEK.fullmatch(word)
        ):
            return frozenset()
        found = {name for name in found if not _MISSPELT[name].search(lower)}
        if "İ" in word:
            found &= {"Turkish"}
    return frozenset(found)


@cache
def _written_in(encoding: str) -> list[str]:
    """Return the languages of whose letters the code page has at least 70%."""
    return [
        name
        for name, (letters, _) in _RULES.items()
        if len(letters.encode(encoding, "ignore")) >= 0.7 * len(letters)
    ]


def _has_usual_case(word: str) -> bool:
    """Accept capitals beyond ASCII only at the start, or among other capitals."""
    if word.replace("ß", "").isupper():
        return True
    return not any(letter.isupper() and not letter.isascii() for letter in word[1:])
