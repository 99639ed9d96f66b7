"""Stemmers that tantivy lacks, and the spelling rules that go with them.

Lucene has *light* stemmers for some languages, which remove accents, plurals and genders and little
else. Those here follow the same algorithms: Savoy's for European languages, and Larkey's for
Arabic. ``tests/oracle/test_full_text.py`` compares them with Neo4j.

A stemmer takes a lowercase word. A *spelling* also applies to patterns, which are not stemmed.
"""

import re
import unicodedata
from collections.abc import Callable
from typing import Final, TypeAlias

__all__ = [
    "Rewrite",
    "arabic",
    "arabic_spelling",
    "brazilian",
    "dutch",
    "french",
    "german",
    "german_spelling",
    "hindi",
    "hindi_spelling",
    "italian",
    "persian_spelling",
    "portuguese",
    "snowball",
    "spanish",
    "spanish_spelling",
    "unaccented",
]

Rewrite: TypeAlias = Callable[[str], str]


def snowball(algorithm: str) -> Rewrite:
    """Return a stemmer of the Snowball project. Its objects cannot be shared among threads."""

    def stem(word: str) -> str:
        from Stemmer import Stemmer

        return str(Stemmer(algorithm, 0).stemWord(word))

    return stem


class _Endings:
    """Replaces the first ending that a word has, if the word has at least the rule's length.

    >>> plural = _Endings("5 ies>y", "4 es s")
    >>> plural("cities"), plural("ties"), plural("is")
    ('city', 'ti', 'is')
    """

    def __init__(self, *rules: str) -> None:
        self._rules = [
            (int(length), *ending.partition(">")[::2])
            for length, *endings in map(str.split, rules)
            for ending in endings
        ]
        self._endings = tuple(ending for _, ending, _ in self._rules)

    def __call__(self, word: str) -> str:
        if word.endswith(self._endings):
            for length, ending, replacement in self._rules:
                if len(word) >= length and word.endswith(ending):
                    return word.removesuffix(ending) + replacement
        return word


_ACCENTS: Final = re.compile("[\u0300-\u036f]")


def unaccented(word: str) -> str:
    """Remove the accents of Latin and Greek letters, whether they are composed or not."""
    if word.isascii():
        return word
    bare = _ACCENTS.sub("", unicodedata.normalize("NFD", word))
    return unicodedata.normalize("NFC", bare)


_FRENCH_PLURALS: Final = (_Endings("6 eaux>eau aux>al x"), _Endings("4 x"), _Endings("4 s"))
_FRENCH_DERIVATIONS: Final = _Endings(
    *("10 issement>ir", "9 issant>ir", "8 ivement>if", "7 ement>e"),
    *("12 ficatrice>fier", "11 ficateur>fier", "10 catrice>quer", "9 cateur>quer atrice>er"),
    *(
        "8 ateur>er",
        "8 trice>ter",
        "7 trice>teur",
        "6 ième",
        "8 teuse>ter",
        "7 teur>ter",
        "6 euse>eu",
    ),
    *("9 ère>er", "8 ive>if", "5 folle>fou molle>mou", "10 nnelle>n nnel>n"),
)
_FRENCH_ADJECTIVES: Final = _Endings("5 ète>et", "9 ique")
_FRENCH_NOUNS: Final = _Endings(
    "9 esse>e", "8 inage>in", "13 ualisation>uel", "10 isation isateur", "9 ation ition"
)
_DOUBLED: Final = re.compile(r"([^\W\d_])\1+")


def french(word: str) -> str:
    for plural in _FRENCH_PLURALS:
        word = plural(word)
    if (stem := _FRENCH_DERIVATIONS(word)) == word:
        stem = _FRENCH_NOUNS(_FRENCH_ADJECTIVES(word))
    stem = unaccented(stem)
    if len(stem) > 4:
        stem = _DOUBLED.sub(r"\1", stem)
    if len(stem) > 4:
        stem = stem.removesuffix("ie")
    return stem.removesuffix("r").removesuffix("e") if len(stem) > 4 else stem


_UMLAUT_E: Final = re.compile(r"(?<=[ao])e|(?<=u)(?<![aeiouyq]u)e")
_BEFORE_S: Final = "bdfghklmnt"
_GERMAN_CASES: Final = _Endings(
    "6 ern", "5 em en er es", "4 e", *(f"4 {letter}s>{letter}" for letter in _BEFORE_S)
)
_GERMAN_DEGREES: Final = _Endings(
    "6 est", "5 er en", *(f"5 {letter}st>{letter}" for letter in _BEFORE_S)
)


def german_spelling(word: str) -> str:
    """Treat an umlaut, its spelling with an e, and its vowel alike."""
    return unaccented(_UMLAUT_E.sub("", word)).replace("ß", "ss")


def german(word: str) -> str:
    return _GERMAN_DEGREES(_GERMAN_CASES(german_spelling(word)))


_ITALIAN: Final = _Endings("6 ie he e hi ii i ia a io o")


def italian(word: str) -> str:
    return _ITALIAN(unaccented(word))


_PORTUGUESE_PLURALS: Final = _Endings(
    *("5 res>r ses>s les>l zes>z", "4 ns>m", "5 eis>el éis>el ais>al óis>ol is>il"),
    *("4 ões>ão ães>ão", "7 mente", "4 s"),
)
_PORTUGUESE_FEMININES: Final = _Endings("7 ona>ão ora>or esa>ês")
_PORTUGUESE_VOWELS: Final = _Endings("5 a e o")


def portuguese(word: str) -> str:
    return unaccented(_PORTUGUESE_VOWELS(_PORTUGUESE_FEMININES(_PORTUGUESE_PLURALS(word))))


_BRAZILIAN_ACCENTS: Final = _Endings(
    "7 acao>ação acoes>ações ucao>ução ucoes>uções",
    "7 ancia>ância encia>ência encias>ências avel>ável ivel>ível",
)
_PORTUGUESE_STEM: Final = snowball("portuguese")


def brazilian(word: str) -> str:
    """Snowball's stemmer without regard to accents. It gets those of the suffixes that it knows."""
    return unaccented(_PORTUGUESE_STEM(_BRAZILIAN_ACCENTS(unaccented(word))))


_DUTCH_EXCEPTIONS: Final = {"kind": "kinder", "ei": "eier"} | {w: w for w in ("fiets", "bromfiets")}
_DUTCH_STEM: Final = snowball("dutch_porter")


def dutch(word: str) -> str:
    return _DUTCH_EXCEPTIONS.get(word) or unaccented(_DUTCH_STEM(word))


_SPANISH: Final = _Endings("5 o a e eses>es ces>z os as es")


def spanish_spelling(word: str) -> str:
    """The tilde stays, since it makes another letter."""
    return "ñ".join(map(unaccented, unicodedata.normalize("NFC", word).split("ñ")))


def spanish(word: str) -> str:
    return _SPANISH(spanish_spelling(word))


def _digits(*zeros: int) -> dict[int, str]:
    return {zero + value: str(value) for zero in zeros for value in range(10)}


_ARABIC_LETTERS: Final = {
    **dict.fromkeys((0x622, 0x623, 0x625), "\u0627"),  # alef with a madda or hamza
    0x649: "\u064a",  # a dotless yeh
    0x629: "\u0647",  # teh marbuta
    **dict.fromkeys((0x640, *range(0x64B, 0x653)), ""),  # tatweel and vowel marks
    **_digits(0x660, 0x6F0),
}
_ARABIC_PREFIX: Final = re.compile("^(?:[وبكف]?ال|لل|و(?=...))(?=..)")
_ARABIC_SUFFIXES: Final = ("ها", "ان", "ات", "ون", "ين", "يه", "ه", "ي")


def arabic_spelling(word: str) -> str:
    return word.translate(_ARABIC_LETTERS)


def arabic(word: str) -> str:
    word = _ARABIC_PREFIX.sub("", arabic_spelling(word))
    for suffix in _ARABIC_SUFFIXES:
        if len(word) >= len(suffix) + 2:
            word = word.removesuffix(suffix)
    return word


_PERSIAN_LETTERS: Final = {
    **_ARABIC_LETTERS,
    **dict.fromkeys((0x6CC, 0x6D2), "\u064a"),  # forms of yeh
    0x6A9: "\u0643",  # keheh
    **dict.fromkeys((0x6C0, 0x6C1), "\u0647"),  # forms of heh
    0x654: "",  # a hamza above
}


def persian_spelling(word: str) -> str:
    return word.translate(_PERSIAN_LETTERS)


_HINDI_LETTERS: Final = {
    **str.maketrans("ँीूॄॣैौॅॆॉॊ", "ंिुृॢेोेेोो", "़्"),
    **str.maketrans("आईऊॠॡऐऔऍऎऑऒॲ", "अइउऋऌएओएएओओअ"),
    **_digits(0x966),
}
_HINDI_STEM: Final = snowball("hindi")


def hindi_spelling(word: str) -> str:
    """Ignore the length of vowels, the forms of nasals, the nukta and the virama."""
    return unicodedata.normalize("NFD", word).replace("न्", "ं").translate(_HINDI_LETTERS)


def hindi(word: str) -> str:
    return hindi_spelling(_HINDI_STEM(word))
