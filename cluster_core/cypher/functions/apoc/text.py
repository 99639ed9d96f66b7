"""``apoc.text``: string functions without regular expressions. A character is a code point."""

import base64
import re
import string
from collections import Counter
from collections.abc import Callable
from functools import cache, partial, wraps
from operator import ne
from types import NoneType
from typing import Any, Final
from urllib.parse import unquote_plus

from cluster_core.cypher.errors import argument_error
from cluster_core.cypher.functions.apoc import letters
from cluster_core.cypher.functions.apoc.declaration import apoc, items_of
from cluster_core.cypher.functions.signatures import Function, FunctionContext, Meter
from cluster_core.cypher.semantics.sizes import (
    ITEM_BYTES,
    bounded,
    character_bytes,
    require_room,
    text_bytes,
)
from cluster_core.cypher.values import Datum

__all__ = ["TABLE", "joined"]

_PAIRS: Final = re.compile(r"(?=([^ ]{2}))")
_SPACES: Final = re.compile(r"\s+", re.ASCII)
_CELLS_PER_US: Final = 2_000
"""Of the matrix of an edit distance, in the slowest case: strings of many different letters."""
_COLUMN_CELLS: Final = 256
"""Each letter of the longer string also costs as much as so many cells."""
_SHORT_TEXT: Final = 32
_FOUND_PER_CHECK: Final = 64


def _by_character(signature: str, body: Callable[..., Datum], description: str) -> Function:
    """Declare a function that takes up to half a microsecond per character."""

    @wraps(body)
    def metered(meter: Meter, *arguments: Datum) -> Datum:
        if (length := sum(map(len, filter(str.__instancecheck__, arguments)))) > _SHORT_TEXT:
            meter.charge(length // 2)
        return bounded(body(*arguments))

    return apoc(f"text.{signature}", metered, description, is_metered=True)


def _join(texts: list[Datum], delimiter: str) -> str:
    if None in items_of(texts, str, NoneType):
        texts = ["null" if it is None else it for it in texts]
    return joined(texts, delimiter)


def joined(parts: list[str], delimiter: str) -> str:
    """Join strings, or raise TooLarge."""
    require_room(text_bytes(delimiter) * len(parts))
    return bounded(delimiter.join(parts))


def _repeat(text: str, count: int) -> str:
    require_room(text_bytes(text) * count)
    return text * count


def _pad(
    justify: Callable[[str, int, str], str], text: str, width: int, filler: str | None = " "
) -> str | None:
    if len(text) >= width:
        return text
    if filler is None:
        return None
    if not filler:
        raise argument_error("the padding cannot be empty")
    require_room(width * max(character_bytes(text), character_bytes(filler[0])))
    return justify(text, width, filler[0])


def _index_of(text: str, part: str | None, begin: int = 0, end: int = -1) -> int:
    """The occurrence must end at or before ``end``."""
    if part is None or (end != -1 and end <= begin):
        return -1
    return text.find(part, min(max(begin, 0), len(text)), len(text) if end == -1 else max(end, 0))


def _indexes_of(text: str, part: str | None, begin: int = 0, end: int = -1) -> list[int]:
    """An occurrence must start before ``end``."""
    found: list[int] = []
    stop = len(text) if end == -1 else end
    while part is not None and 0 <= (at := text.find(part, max(begin, 0))) < stop:
        found.append(at)
        if not len(found) % _FOUND_PER_CHECK or len(part) > _SHORT_TEXT:
            require_room(len(found) * (ITEM_BYTES + len(part)))  # bounds the work too
        begin = at + 1
    return found


def _are_equal_cleaned(first: str | None, second: str | None) -> bool:
    return (
        first is not None
        and second is not None
        and letters.cleaned(first) == letters.cleaned(second)
    )


def _slug(text: str, delimiter: str = "-") -> str:
    return joined(letters.between_separators(text), delimiter)


@cache
def _levenshtein() -> Any:
    from rapidfuzz.distance import Levenshtein

    return Levenshtein.distance


def _distance(meter: Meter, first: str, second: str) -> int:
    if len(first) > _SHORT_TEXT or len(second) > _SHORT_TEXT:
        rows, columns = sorted((len(first), len(second)))
        meter.charge(columns * (rows + _COLUMN_CELLS) // _CELLS_PER_US)
    distance: int = _levenshtein()(first, second)
    return distance


def _similarity(meter: Meter, first: str, second: str) -> float:
    longest = max(len(first), len(second), 1)
    return (longest - _distance(meter, first, second)) / longest


def _is_fuzzy_match(meter: Meter, first: str, second: str) -> bool:
    edits = (len(first) >= 3) + (len(first) >= 5)
    return abs(len(first) - len(second)) <= edits and _distance(meter, first, second) <= edits


def _jaro_winkler_distance(meter: Meter, first: str, second: str) -> float:
    """Each character pairs with the first free equal one within half of the longer string."""
    short, long = sorted((first, second), key=len)
    meter.charge(len(short) + len(short) * len(long) // 2_000)
    reach, places = max(len(long) // 2 - 1, 0), list[int]()
    free_from: dict[str, int] = {}
    for index, character in enumerate(short):
        begin = max(index - reach, free_from.get(character, 0))
        if (place := long.find(character, begin, index + reach + 1)) >= 0:
            places.append(place)
            free_from[character] = place + 1
    if not (count := len(places)):
        return float(first != second)
    swaps = sum(long[a] != long[b] for a, b in zip(places, sorted(places), strict=True)) / 2
    jaro = (count / len(first) + count / len(second) + (count - swaps) / count) / 3
    prefix = max(size for size in range(5) if first[:size] == second[:size])
    return 1 - (jaro if jaro < 0.7 else jaro + 0.1 * prefix * (1 - jaro))


def _dice_similarity(first: str, second: str, language: str = "en") -> float:
    """Compare the pairs of adjacent characters within words, ignoring case."""
    if language.lower().partition("-")[0] in ("tr", "az"):
        first, second = first.replace("i", "İ"), second.replace("i", "İ")
    texts = [_SPACES.sub(" ", text.strip(letters.BLANKS).upper()) for text in (first, second)]
    if texts[0] == texts[1]:
        return 1.0
    left, right = map(_PAIRS.findall, texts)
    if not (total := len(left) + len(right)):
        return float("nan")
    if not (shared := set(left).intersection(right)):
        return 0.0
    counts = (map(Counter(pairs).__getitem__, shared) for pairs in (left, right))
    return 2 * sum(map(min, *counts)) / total


def _random(context: FunctionContext, length: int, valid: str = "A-Za-z0-9") -> str:
    """Only the three ranges of the default are expanded."""
    if length < 0 or (length and not valid):
        raise argument_error("a random string needs a length of 0 or more, and valid characters")
    require_room(4 * ITEM_BYTES * (length + len(valid)))  # bounds the work too
    for run in (string.ascii_uppercase, string.ascii_lowercase, string.digits):
        valid = valid.replace(f"{run[0]}-{run[-1]}", run)
    draws = memoryview(context.random.randbytes(4 * length)).cast("I")
    return "".join([valid[draw % len(valid)] for draw in draws])


def _hamming(first: str, second: str) -> int:
    if len(first) != len(second):
        raise argument_error("the strings must have the same length")
    return sum(map(ne, first, second))


def _encode64(alphabet: bytes, text: str) -> str:
    return base64.b64encode(text.encode(errors="replace"), alphabet).decode()


def _decode64(alphabet: bytes, text: str) -> str:
    try:
        raw = base64.b64decode(text + "=" * (-len(text) % 4), alphabet, validate=True)
    except ValueError:
        raise argument_error("this string is not valid Base64") from None
    return raw.decode(errors="replace")


def _character(point: int) -> str | None:
    if not 0 <= point <= 0x10FFFF:
        return None
    if 0xD800 <= point <= 0xDFFF:
        raise argument_error(f"{point} is not the code point of a character", "NumberOutOfRange")
    return chr(point)


_CONVERSIONS: Final[dict[str, tuple[Callable[[str], str], str]]] = {
    "capitalize": (letters.capitalized, "Puts the first letter in upper case."),
    "decapitalize": (letters.decapitalized, "Puts the first letter in lower case."),
    "capitalizeAll": (letters.all_capitalized, "Starts each word in upper case."),
    "decapitalizeAll": (letters.all_decapitalized, "Starts each word in lower case."),
    "swapCase": (letters.swapped_case, "Exchanges upper and lower case."),
    "camelCase": (letters.camel_case, "Joins words likeThis."),
    "upperCamelCase": (letters.upper_camel_case, "Joins words LikeThis."),
    "snakeCase": (letters.snake_case, "Joins words like-this."),
    "toUpperCase": (letters.constant_case, "Joins words LIKE_THIS."),
    "clean": (letters.cleaned, "Keeps letters and digits, in lower case and without accents."),
    "urlencode": (letters.url_encoded, "Encodes a value for a URL's query."),
    "urldecode": (unquote_plus, "Decodes a value from a URL's query."),
    "base64Encode": (partial(_encode64, b"+/"), "Encodes UTF-8 as Base64."),
    "base64Decode": (partial(_decode64, b"+/"), "Decodes Base64 as UTF-8."),
    "base64UrlEncode": (partial(_encode64, b"-_"), "Encodes UTF-8 as Base64 for URLs."),
    "base64UrlDecode": (partial(_decode64, b"-_"), "Decodes Base64 for URLs as UTF-8."),
}
_SEARCH: Final = "(text STRING, lookup STRING|NULL, from INTEGER?, to INTEGER?)"
_TWO: Final = "(text1 STRING, text2 STRING)"

TABLE: Final = (
    *(_by_character(f"{name}(text STRING) STRING", *rest) for name, rest in _CONVERSIONS.items()),
    apoc("text.join(texts LIST, delimiter STRING) STRING", _join, "Joins strings."),
    apoc("text.repeat(item STRING, count INTEGER) STRING", _repeat, "Repeats a string."),
    *(
        apoc(
            f"text.{side[0]}pad(text STRING, count INTEGER, delimiter STRING|NULL?) STRING",
            partial(_pad, justify),
            f"Pads a string on the {side}.",
        )
        for side, justify in (("left", str.rjust), ("right", str.ljust))
    ),
    apoc(f"text.indexOf{_SEARCH} INTEGER", _index_of, "Finds a substring, or -1."),
    _by_character(f"indexesOf{_SEARCH} LIST", _indexes_of, "Finds all occurrences."),
    _by_character("slug(text STRING, delimiter STRING?) STRING", _slug, "Delimits the words."),
    _by_character(
        "compareCleaned(text1 STRING|NULL, text2 STRING|NULL) BOOLEAN",
        _are_equal_cleaned,
        "Compares strings after apoc.text.clean().",
    ),
    _by_character(f"hammingDistance{_TWO} INTEGER", _hamming, "Counts the differing positions."),
    *(
        apoc(f"text.{name}{_TWO} INTEGER", _distance, "Returns the edit distance.", is_metered=True)
        for name in ("distance", "levenshteinDistance")
    ),
    apoc(
        f"text.levenshteinSimilarity{_TWO} FLOAT",
        _similarity,
        "Returns 1 minus the edit distance relative to the longer string.",
        is_metered=True,
    ),
    apoc(f"text.fuzzyMatch{_TWO} BOOLEAN", _is_fuzzy_match, "Allows a few edits.", is_metered=True),
    apoc(
        f"text.jaroWinklerDistance{_TWO} FLOAT",
        _jaro_winkler_distance,
        "Returns 1 minus the Jaro-Winkler similarity.",
        is_metered=True,
    ),
    _by_character(
        "sorensenDiceSimilarity(text1 STRING, text2 STRING, languageTag STRING?) FLOAT",
        _dice_similarity,
        "Returns the share of character pairs that two strings have in common.",
    ),
    apoc(
        "text.random(length INTEGER, valid STRING?) STRING",
        _random,
        "Returns a random string, which is not suitable as a secret.",
        needs_context=True,
        random=True,
    ),
    apoc(
        "text.charAt(text STRING, index INTEGER) INTEGER",
        lambda text, index: ord(text[index]) if 0 <= index < len(text) else None,
        "Returns the code point at a position.",
    ),
    apoc("text.code(codepoint INTEGER) STRING", _character, "Returns a code point's character."),
)
