"""Analyzers, under Neo4j's names: they split text into words and normalize the words.

The standard tokenizer follows the main word boundary rules of Unicode (UAX #29). Stemming, folding
and the stop words of languages other than English are tantivy's. Tokenizing is not: its regular
expression tokenizer starts with a cold automaton for every text.

Where Lucene has another stemmer than tantivy, neither finds all that the other does. Such a
language has a *secondary* analyzer with Lucene's, and its text is indexed and searched both ways.
"""

import re
import unicodedata
from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import cache, partial
from itertools import groupby
from typing import Any, Final

from cluster_core.errors import InvalidRequest
from cluster_core.search.text import stemmers
from cluster_core.search.text.entries import GAP
from cluster_core.search.text.stemmers import Rewrite

__all__ = ["ANALYZERS", "Analyzer", "analyzer_named"]

_MAX_WORD: Final = 255
"""Longer words are split."""
_MAX_KEYWORD: Final = 16_000
"""Longer keywords are cut, since tantivy drops a term of about 64 KiB."""

_ENGLISH_STOP_WORDS: Final = frozenset(
    re.findall(
        r"\w+",
        "a an and are as at be but by for if in into is it no not of on or such that the their "
        "then there these they this to was will with",
    )
)

_BRAZILIAN_STOP_WORDS: Final = frozenset(
    re.findall(
        r"\w+",
        "a ao aos aquele aqueles as com como da das de dela dele deles depois do dos e ela elas "
        "ele eles em entre essa essas esse esses esta estas este estes isso isto mais mas mesmo na "
        "nas nem nos o os ou pelas pelo pelos por qual quando que quem se seja sem seu seus sua "
        "suas teu teus tua tuas um uma",
    )
)
"""The Portuguese stop words that Lucene also drops from Brazilian text. It keeps *são*."""

_HAN: Final = "\u3005-\u3007\u3400-\u4dbf\u4e00-\u9fff\uf900-\ufaff\U00020000-\U000323af"
_HIRAGANA: Final = "\u3041-\u3096\u309d-\u309f"
_KATAKANA: Final = "\u30a1-\u30fa\u30fc-\u30ff\u31f0-\u31ff\uff66-\uff9f"
_VOICING: Final = "\u3099\u309a"
_HANGUL: Final = "\u1100-\u11ff\u3131-\u318e\uac00-\ud7a3"
_PICTOGRAPHS: Final = (
    "\xa9\xae\u203c\u2049\u2122\u2194-\u2199\u21a9\u21aa\u231a\u231b\u2328\u2388\u23cf\u23e9-\u23f3"
    "\u23f8-\u23fa\u24c2\u24dc\u25aa\u25ab\u25b6\u25c0\u25fb-\u25fe\u2600-\u27bf\u2934\u2935"
    "\u2b05-\u2b07\u2b1b\u2b1c\u2b50\u2b55\u3030\u303d\u3297\u3299\U0001f000-\U0001f0ff"
    "\U0001f170-\U0001f19a\U0001f201-\U0001faff"
)
"""Unicode's ``Extended_Pictographic``, and other symbols of the blocks that it mostly fills."""
_PICTOGRAPH: Final = f"[{_PICTOGRAPHS}][\U0001f3fb-\U0001f3ff\U000e0020-\U000e007f]*"
_EMOJI: Final = f"{_PICTOGRAPH}(?:\u200d{_PICTOGRAPH})*|[\U0001f1e6-\U0001f1ff]{{2}}|[#*]\u20e3"
"""Pictographs with their skin tones, tags and joiners, or a flag, or a keycap."""
_INVISIBLE: Final = re.compile(
    "[\xad\u034f\u061c\u180b-\u180f\u200c-\u200f\u202a-\u202e\u2060-\u206f\ufe00-\ufe0f\ufeff"
    f"\U000e0100-\U000e01ef](?<!\u200d(?=[{_PICTOGRAPHS}]))"
)
"""Soft hyphens, joiners outside emoji, direction marks and variation selectors."""

_SURROGATE: Final = re.compile("[\ud800-\udfff]")
_CONTROL_OR_SPACE: Final = re.compile("[\x00-\x20]")
_SPACE_IN_WORD: Final = "\x1f"
"""Replaces a space in a keyword. It sorts like one."""


@cache
def _category(name: str) -> str:
    """Return a pattern for a general category, for which Python's ``re`` has no class."""
    characters = map(chr, range(0x20000))
    runs = groupby(characters, lambda character: unicodedata.category(character).startswith(name))
    members = (list(run) for is_member, run in runs if is_member)
    ranges = [f"{run[0]}-{run[-1]}" for run in members]
    basic = "".join(span for span in ranges if span < "\U00010000")
    # ``re`` tries the ranges beyond the basic plane one by one, so most characters avoid them.
    return f"(?:[{basic}\U00010000-\U0001ffff](?<=[{''.join(ranges)}]))"


@cache
def _number_signs() -> re.Pattern[str]:
    """Match superscripts, fractions and the like. ``re`` takes them for letters."""
    return re.compile(_category("No"))


@cache
def _word_pattern(is_ascii: bool) -> re.Pattern[str]:
    """Match words. Some punctuation joins two letters (``o'neil``) or two digits (``3.14``)."""
    if is_ascii:
        joint = r"[.':](?<=[A-Za-z].)(?=[A-Za-z])|[.',;](?<=\d.)(?=\d)"
        return re.compile(rf"\w+(?:(?:{joint})\w+)*", re.ASCII)
    unspaced, marks = _HAN + _HIRAGANA + _KATAKANA, _category("M")
    letter, part = rf"[^\W\d_{unspaced}]", rf"[^\W{unspaced}]"
    joint = (
        rf"[.':\u00b7\u05f4\u2018\u2019\u2027](?<=(?:{letter}|{marks}).)(?={letter})"
        r"|[.',;\u066b\u066c\u2018\u2019](?<=\d.)(?=\d)"
    )
    word = rf"{part}+(?:{marks}+{part}*|(?:{joint}){part}+)*"
    kana = rf"[{_KATAKANA}][{_KATAKANA}{_VOICING}]*|[{_HIRAGANA}][{_VOICING}]?"
    return re.compile(rf"{word}|{kana}|[{_HAN}]|{_EMOJI}")


def _standard(text: str) -> list[str]:
    words: list[str] = _word_pattern(text.isascii()).findall(text)
    return [word for word in words if word.strip("_")] if "_" in text else words


def _letters(text: str) -> list[str]:
    return re.findall(r"[^\W\d_]+", text)


def _whitespace(text: str) -> list[str]:
    return _CONTROL_OR_SPACE.sub(" ", text).split()


def _keyword(text: str) -> list[str]:
    return [_CONTROL_OR_SPACE.sub(_SPACE_IN_WORD, text[:_MAX_KEYWORD])] if text else []


def _bigrams(text: str) -> list[str]:
    """Split Chinese, Japanese and Korean into overlapping pairs, and other text into words."""
    # Symbols stay as they are: the normal form of a trademark sign would join the word before it.
    foldable = rf"[\w\u0300-\u036f\u2e80-\u2fdf{_VOICING}\uff01-\uff5e]+"
    text = re.sub(foldable, lambda run: unicodedata.normalize("NFKC", run[0]), text)
    parts = re.split(f"([{_HAN}{_HIRAGANA}{_KATAKANA}{_HANGUL}]+)", text.lower())
    words = _standard(parts[0])
    for run, rest in zip(parts[1::2], parts[2::2], strict=True):
        words += [run[at : at + 2] for at in range(max(len(run) - 1, 1))]
        words += _standard(rest)
    return words


def _addresses(text: str) -> list[str]:
    """Keep URLs and e-mail addresses whole, and split other text into words."""
    url = r"(?:https?|ftp)://[^\s\x00-\x1f<>\"]*[\w/]"
    email = r"(?<![\w.+-])[\w.+-]+@[\w-]+(?:\.[\w-]+)+"
    parts = re.split(f"({url}|{email})", text)
    return [
        word for at, part in enumerate(parts) for word in ([part] if at % 2 else _standard(part))
    ]


_ALPHANUMERIC: Final = rf"(?:[^\W_{_HAN}{_HIRAGANA}{_KATAKANA}]|[\u0e00-\u0e59])++"
_NUMBER: Final = rf"(?=[^\W\d_]*+\d){_ALPHANUMERIC}"
_ALPHABETIC: Final = rf"[^\W\d_{_HAN}{_HIRAGANA}{_KATAKANA}]++"
_CLASSIC_FORMS: Final = (
    rf"{_ALPHANUMERIC}(?:\.{_ALPHANUMERIC})*|[^\W_]",  # a word or a host
    rf"{_ALPHABETIC}(?:(?:'{_ALPHABETIC})+|[&@]{_ALPHABETIC})",
    r"(?:[^\W\d_]\.){2,}",
    rf"{_ALPHANUMERIC}(?:[._-]{_ALPHANUMERIC})*@{_ALPHANUMERIC}(?:[.-]{_ALPHANUMERIC})+",
    # A product number, in which every other part has a digit.
    rf"(?:{_ALPHANUMERIC}[-_/.,]{_NUMBER})(?:[-_/.,]{_ALPHANUMERIC}[-_/.,]{_NUMBER})*"
    rf"(?:[-_/.,]{_ALPHANUMERIC})?",
    rf"{_NUMBER}(?:[-_/.,]{_ALPHANUMERIC}[-_/.,]{_NUMBER})*(?:[-_/.,]{_ALPHANUMERIC})?",
)


def _classic(text: str) -> list[str]:
    """Take the longest form at each place, without a possessive ending or an acronym's dots."""
    forms, letter = [*map(re.compile, _CLASSIC_FORMS)], re.compile(r"[^\W_]")
    words, at = [], 0
    while first := letter.search(text, at):
        start = first.start()
        matches = (form.match(text, start, start + _MAX_WORD) for form in forms)
        word = max((match[0] for match in matches if match), key=len)
        words.append(word.replace(".", "") if word[-1] == "." else word.removesuffix("'s"))
        at = start + len(word)
    return words


@cache
def _library_filter(name: str, *arguments: str) -> Callable[[str], list[str]]:
    """Return one of tantivy's token filters, as a function of words separated by spaces."""
    import tantivy

    builder = tantivy.TextAnalyzerBuilder(tantivy.Tokenizer.whitespace())
    return builder.filter(getattr(tantivy.Filter, name)(*arguments)).build().analyze


@dataclass(frozen=True, slots=True)
class Analyzer:
    """A tokenizer and its filters, in the order in which they apply."""

    description: str
    tokenize: Callable[[str], list[str]] = _standard
    lowercases: bool = True
    folds: bool = False
    affixes: str = ""
    """A pattern for elided articles and possessive endings, which are removed."""
    stop_words: frozenset[str] = frozenset()
    stop_language: str = ""
    stem_language: str = ""
    stem: Rewrite | None = None
    """A stemmer that tantivy lacks. It includes the spelling."""
    spelling: Rewrite | None = None
    """Normalizes the letters of a pattern as the stemmer does those of a word."""
    prepare: Rewrite | None = None
    """Rewrites the text before anything else."""
    secondary: Analyzer | None = None
    revision: int = 0
    """Raise it when the words of a text change, so that saved indexes are discarded."""

    def words(self, text: str) -> list[str]:
        """Return the words of a text, with a gap in place of each stop word.

        >>> ANALYZERS["english"].words("Ada's engines")
        ['ada', 'engin']
        """
        text = self._cased(self.visible(self.prepare(text) if self.prepare else text))
        if not text.isascii() and self.tokenize not in (_whitespace, _keyword):
            text = _number_signs().sub(" ", text)
        words = self.tokenize(text)
        if not words or self.tokenize is _keyword:
            return words
        if len(text) > _MAX_WORD and max(map(len, words)) > _MAX_WORD:
            words = [w[at : at + _MAX_WORD] for w in words for at in range(0, len(w), _MAX_WORD)]
        if self.folds:
            words = _library_filter("ascii_fold")(" ".join(words))
        if self.affixes:
            words = re.sub(self.affixes, "", " ".join(words).replace("\u2019", "'")).split()
        if self.stop_words:
            words = [GAP if word in self.stop_words else word for word in words]
        if self.stop_language:
            kept = set(_library_filter("stopword", self.stop_language)(" ".join(words)))
            words = [word if word in kept else GAP for word in words]
        if self.stem_language:
            stems = _library_filter("stemmer", self.stem_language)(" ".join(words))
            words = [stem or GAP for stem in stems]
        if self.stem:
            own = {word: self.stem(word) or GAP for word in set(words)}
            words = [own[word] for word in words]
        return words

    def normalize(self, text: str) -> str:
        """Normalize a part of a wildcard, fuzzy or range term, which is not split or stemmed."""
        text = _CONTROL_OR_SPACE.sub(_SPACE_IN_WORD, self._cased(self.visible(text) or text))
        if self.spelling:
            text = self.spelling(text) or text
        return "".join(_library_filter("ascii_fold")(text)) if self.folds else text

    def without_elision(self, text: str) -> str:
        """Remove an elided article from the start of a wildcard or fuzzy term."""
        pattern = rf"(?i:{self.affixes})(?=\w)"
        article = re.match(pattern, text.replace("\u2019", "'")) if self.affixes else None
        return text[article.end() :] if article else text

    def visible(self, text: str) -> str:
        """Remove the invisible characters, if the tokenizer follows Unicode's word boundaries."""
        if text.isascii() or self.tokenize in (_letters, _whitespace, _keyword):
            return text
        return _INVISIBLE.sub("", text)

    def _cased(self, text: str) -> str:
        if self.stem_language == "turkish":
            text = text.replace("I", "\u0131")
        if text.isascii():
            return text.lower() if self.lowercases else text
        text = _SURROGATE.sub("\ufffd", text)
        if not self.lowercases:
            return text
        # One character at a time: str.lower expands a dotted I, and has a final form of sigma.
        return text.replace("\u0130", "i").lower().replace("\u03c2", "\u03c3")


def _language(name: str, affixes: str = "", *, has_stop_words: bool = True) -> Analyzer:
    stop_words = "without" if has_stop_words else "including"
    return Analyzer(
        f"{name.title()} word stems, {stop_words} stop words.",
        affixes=affixes,
        stop_language=name if has_stop_words else "",
        stem_language=name,
    )


def _both_ways(primary: Analyzer, stem: Rewrite, spelling: Rewrite | None, **more: Any) -> Analyzer:
    secondary = replace(primary, stem_language="", stem=stem, spelling=spelling, **more)
    return replace(primary, secondary=secondary, revision=1)


def _added_language(name: str, stem: Rewrite | None = None, **more: Any) -> Analyzer:
    description = f"{name.title()} word stems, including stop words."
    stem = stem or stemmers.snowball(name)
    return Analyzer(description, stem=stem, **more)


_FRENCH_ELISION: Final = r"(?<!\S)(?:[cdjlmnst]|(?:jus|lors|puis|quoi)?qu)'"
_ITALIAN_ELISION: Final = r"(?<!\S)(?:[cdlmstv]|un|(?:a|da|de|ne|su)(?:ll|gl))'"
_ADDRESSES: Final = Analyzer(
    "Like standard, but URLs and e-mail addresses are single words.",
    _addresses,
    stop_words=_ENGLISH_STOP_WORDS,
)

ANALYZERS: Final[dict[str, Analyzer]] = {
    "standard-no-stop-words": Analyzer("The default. Lowercase words, including stop words."),
    "standard": Analyzer(
        "Lowercase words, without English stop words.", stop_words=_ENGLISH_STOP_WORDS
    ),
    "standard-folding": Analyzer(
        "Like standard, and accented letters become ASCII.",
        folds=True,
        stop_words=_ENGLISH_STOP_WORDS,
    ),
    "simple": Analyzer("Lowercase runs of letters.", _letters),
    "stop": Analyzer(
        "Like simple, without English stop words.", _letters, stop_words=_ENGLISH_STOP_WORDS
    ),
    "whitespace": Analyzer("Splits at whitespace. Case-sensitive.", _whitespace, lowercases=False),
    "keyword": Analyzer("The whole text is one word. Case-sensitive.", _keyword, lowercases=False),
    "cjk": Analyzer(
        "Like standard, with pairs of Chinese, Japanese and Korean characters.",
        _bigrams,
        stop_words=_ENGLISH_STOP_WORDS,
    ),
    **dict.fromkeys(("email", "url", "url_or_email"), _ADDRESSES),
    "english": Analyzer(
        "English word stems, without stop words.",
        affixes=r"'s(?!\S)",
        stop_words=_ENGLISH_STOP_WORDS,
        stem_language="english",
    ),
    **{name: _language(name) for name in ("danish", "finnish", "norwegian", "swedish")},
    **{name: _language(name) for name in ("hungarian", "russian")},
    **{name: _language(name, has_stop_words=False) for name in ("romanian", "tamil")},
    "turkish": replace(
        _language("turkish", has_stop_words=False),
        prepare=partial(re.sub, "\u2019", "'"),  # The stemmer removes what follows an apostrophe.
        revision=1,
    ),
    "arabic": _both_ways(
        _language("arabic", has_stop_words=False), stemmers.arabic, stemmers.arabic_spelling
    ),
    "brazilian": _both_ways(
        _language("portuguese"),
        stemmers.brazilian,
        stemmers.unaccented,
        stop_language="",
        stop_words=_BRAZILIAN_STOP_WORDS,
    ),
    "dutch": _both_ways(_language("dutch"), stemmers.dutch, stemmers.unaccented),
    "french": _both_ways(
        _language("french", _FRENCH_ELISION), stemmers.french, stemmers.unaccented
    ),
    "german": _both_ways(_language("german"), stemmers.german, stemmers.german_spelling),
    "greek": _both_ways(
        _language("greek", has_stop_words=False), stemmers.unaccented, stemmers.unaccented
    ),
    "italian": _both_ways(
        _language("italian", _ITALIAN_ELISION),
        stemmers.italian,
        stemmers.unaccented,
        affixes=rf"{_ITALIAN_ELISION}|(?<!\S)(?:coll|pell|gl)'",
    ),
    "portuguese": _both_ways(_language("portuguese"), stemmers.portuguese, stemmers.unaccented),
    "spanish": _both_ways(_language("spanish"), stemmers.spanish, stemmers.spanish_spelling),
    **{name: _added_language(name) for name in ("armenian", "basque", "czech")},
    **{name: _added_language(name) for name in ("indonesian", "lithuanian")},
    "catalan": _added_language("catalan", affixes=r"(?<!\S)[dlmnst]'"),
    "hindi": _added_language("hindi", stemmers.hindi, spelling=stemmers.hindi_spelling),
    "irish": _added_language(
        "irish",
        prepare=partial(re.sub, r"\b(?:[hnt]-|[nt](?=[AEIOUÁÉÍÓÚ]))", ""),  # initial mutations
        affixes=r"(?<!\S)[bdm]'",
    ),
    "persian": Analyzer(
        "Persian words with normalized letters, including stop words.",
        prepare=partial(re.sub, "\u200c", " "),
        stem=stemmers.persian_spelling,
        spelling=stemmers.persian_spelling,
    ),
    "classic": Analyzer(
        "Like standard, but product numbers, acronyms and e-mail addresses are single words.",
        _classic,
        stop_words=_ENGLISH_STOP_WORDS,
    ),
    "unicode_whitespace": Analyzer("The same as whitespace.", _whitespace, lowercases=False),
}


def analyzer_named(name: object) -> Analyzer:
    if isinstance(name, str) and name in ANALYZERS:
        return ANALYZERS[name]
    raise InvalidRequest(
        f"There is no full-text analyzer {name!r:.80}. "
        "CALL db.index.fulltext.listAvailableAnalyzers() lists them."
    )
