"""Tests that ``=~`` agrees with ``java.util.regex`` of Java 17, or rejects the pattern."""

import pytest

from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.regex import matching as regex_match
from tests.cluster_core.cypher.regex.inline import INLINE


def matches(text, pattern):
    return regex_match.matches(text, pattern, lambda work: None, INLINE)


# A pattern, strings that match it, and strings that do not.
CASES = [
    ("[a-z&&[^aeiou]]", ["b"], ["a", "&", "b]"]),
    ("[a-c[x-z]]", ["a", "y"], ["[", "y]"]),
    ("[^a[b]]", ["c"], ["a", "b"]),
    ("[[:alpha:]]", [":", "p"], ["b"]),
    (r"[]a-]|[\w-#]", ["]", "-", "#", "z"], ["$"]),
    ("a.b", ["a😀b", "a\x0bb"], ["a\rb", "a\nb", "a\x85b", "a\u2028b"]),
    ("(?d).(?s).", ["\r\n"], ["\n\n"]),
    (r"\s\h\v", ["\x0b\xa0\n"], ["\xa0 \n"]),
    (r"a\Rb", ["a\r\nb", "a\u2028b"], ["a\n\rb"]),
    (r"\u00e9\x41\0101\cJ\uD83D\uDE00\x{1F600}\e", ["éAA\n😀😀\x1b"], [""]),
    (r"\Qa.\E+\Q(", ["a..("], ["ab("]),
    (r"\p{Alpha}\p{Punct}\P{Lower}", ["a!A"], ["é!A", "a!a"]),
    (r"\p{IsLatin}\p{Lu}\pN\p{sc=greek}", ["éÉ½α"], ["αÉ½α"]),
    (r"[\p{L} .'-]{2,70}", ["Zoë O'Neil"], ["R2"]),
    (r"\w+", ["Muller"], ["Müller"]),
    (r"(?U)\w+\s\d", ["Müller\xa0٣", "e\u0301 1"], ["a-b 1"]),
    ("(?i)ké", ["Ké"], ["kÉ", "\u212aé"]),
    ("(?ius)ké.", ["\u212aÉ\n"], ["ke."]),
    ("(?iu)[^à-ÿ]", ["a"], ["É"]),
    ("(?iu)ß", ["ß"], ["ẞ", "ss"]),
    ("(?iu)aß", ["Aẞ"], ["ass"]),
    (r"(?i)\p{Lu}\p{Lower}", ["éA"], ["1A"]),
    ("(a(?i)b|c)d", ["aBd", "Cd"], ["Abd", "cD"]),
    ("(?x) a + # comment\n \\ b", ["aa b"], ["a + b"]),
    ("(?<name>a){2,3}?b{01}", ["aab"], ["ab"]),
    ("^a$|^b$", ["a", "b"], ["a\n"]),
    (r"a$\s*", ["a", "a\n", "a\r\n"], ["a\n\n", "a "]),
    (r"(?m)a$\r\n^b", ["a\r\nb"], ["a\nb"]),
    (r"(?m)a\r$\n", [], ["a\r\n"]),
    (r"(?m)\s*^", [], ["", "\n"]),
    (r"(?m)^a|b?", ["", "a"], ["c"]),
    (r".*\bber\b.*", ["ü ber", "ber"], ["über", "u\u0308ber"]),
    (r"\p{InGreek}\P{InBasicLatin}\p{IsAlphabetic}", ["αéⅣ"], ["aéa", "αaa", "αé1"]),
    (r"(?U).\B.", ["é‿"], ["é "]),
]


@pytest.mark.parametrize(("pattern", "matching", "others"), CASES)
def test_a_pattern_matches_what_it_matches_in_java(pattern, matching, others):
    assert [text for text in matching + others if matches(text, pattern)] == matching


@pytest.mark.parametrize(
    "pattern",
    [
        *(
            r"\G",
            r"\X",
            r"(?:a\R)+",
            "(?:^|a){2}",
            r"(a\1)",
            r"\1(a)",
            "(?<=a++)b",
            r"(?i)(a)\1(?u)\1",
        ),
        *(r"\p{javaLowerCase}", r"\p{InPrivateUseArea}", r"(?U)\p{Alpha}", "[a&&[b]c]", "[a&&]"),
        # Too large to compile.
        *("a{999999999}", "(?=a)" + "(" * 40 + "a" + ")+" * 40, r"(?=a)" + r"\b" * 100),
        # Invalid in Java, though RE2 takes some of them.
        *(
            r"\p{InNowhere}",
            r"\k<n>",
            r"(a)(?<=\1)",
            r"[\1]",
            r"\p{Greek}",
            "(?P<n>a)",
            r"\C",
            "a{,2}",
            "a{2,1}",
            "*",
            "a**",
            "(a",
            "a)",
            "[a",
            "[b-a]",
            "\\",
            r"\x{110000}",
            "(?z)",
        ),
        "(?<n>a)(?<n>b)",
        "(?x)[a b]",
        "(" * 2000,
        "[" * 2000,
        r"\pL" * 1000,
    ],
    ids=lambda pattern: pattern[:20],
)
def test_a_pattern_without_an_exact_translation_is_refused(pattern):
    with pytest.raises(CypherError, match="this regular expression is refused"):
        matches("a", pattern)
