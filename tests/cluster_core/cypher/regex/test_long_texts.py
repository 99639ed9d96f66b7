"""Tests of everyday patterns on long texts. The expected answers are those of Java 17."""

import pytest

from cluster_core.common.config import ClusterConfig
from tests.cluster_core.cypher.town import rows_of, value_of
from tests.cluster_core.single_node import single_node

CONFIG = ClusterConfig(partition_count=1)
PARAGRAPH = (
    'On 2024-03-15, Zoë Müller wrote to ada@example.org: "The the price is $1,250.75 (net)!"  '
    "See https://example.org/a?b=1 or call +1 555-010-9999; it's <b>Привет</b>, 東京 and 😀 in "
    "one well-known camelCase line. Mr. Smith didn't agree... did he? #graphs\n"
)
MEGABYTE = 3_800
"""In paragraphs."""
# A pattern, its matches in the paragraph, and the characters outside of them.
SEARCHES = [
    (r"\p{L}+", 42, 105),
    (r"[^\p{L}]+", 42, 144),
    (r"[^\p{L}\p{N} ]", 43, 206),
    (r"(?U)\W+", 53, 170),
    (r"(?U)\w+", 53, 79),
    (r"\p{Lu}\p{Ll}+", 9, 215),
    (r"\p{IsCyrillic}+|\p{IsHan}+", 2, 241),
    (r"\p{Punct}", 41, 208),
    (r"[\p{P}\p{S}]+", 34, 207),
    (r"[^\x00-\x7F]", 11, 238),
    ("(?iu)müller|привет", 2, 237),
    (r"\s+", 36, 212),
    (r"\s{2,}", 1, 247),
    (r"\R", 1, 248),
    (r"\b\w+\b", 49, 96),
    (r"(?U)\b\w{5,}\b", 12, 178),
    (r"(?i)\b(?:the|and|or)\b", 4, 238),
    (r"(?m)^\s*\S+", 1, 247),
    (r"(?m)\S+$", 1, 242),
    ("(?m)^.*Smith.*$", 1, 1),
    (r"[\w.+-]+@[\w-]+\.[\w.]+", 1, 234),
    (r"\b[A-Za-z0-9._%+-]+@[A-Za-z0-9.-]+\.[A-Za-z]{2,}\b", 1, 234),
    (r"https?://[^\s/$.?#]\S*", 1, 224),
    (r"(\d{4})-(\d{2})-(\d{2})", 1, 239),
    (r"\+?\d{1,3}[ -]\d{3}-\d{3}-\d{4}", 1, 234),
    (r"\$\d{1,3}(?:,\d{3})*(?:\.\d+)?", 1, 240),
    ("<[^>]+>", 2, 242),
    (r'"(.*?)"', 1, 214),
    (r"\([^)]*\)", 1, 244),
    (r"#\w+", 1, 242),
    (r"[^.!?\n]+[.!?]+", 9, 9),
    (r"(?<=[.!?])\s+(?=\p{Lu})", 2, 247),
    (r"(?<=\p{Ll})(?=\p{Lu})", 1, 249),
    (r"(?<!\d)\d{3}(?!\d)", 3, 240),
    (r"\p{L}+(?=,)", 0, 249),
    (r"(?<![\p{L}\p{N}])\p{L}{2}(?![\p{L}\p{N}])", 9, 231),
    (r"(?i)\b(\w+)\s+\1\b", 1, 242),
    (r"(\p{L})\1", 6, 237),
    (r"<(\w+)>.*?</\1>", 1, 236),
    (r"\p{L}++'\p{L}++", 2, 239),
]
MATCHES = [
    ("(?s).*graphs.*", True),
    ("(?is).*ZEBRA.*", False),
    (r"(?s).*\bSmith\b.*", True),
    (r"(?sU).*\büller\b.*", False),
    (r"[\p{L}\p{N}\p{P}\p{S}\s]+", True),
    ("(?s)^(?!.*zebra).*$", True),
    (r"(?s)(?=.*\d)(?=.*\p{Lu}).{8,}", True),
    ("(?s)(?:(?!zebra).)*", True),
    (r"(?s).*(?<!\.)", True),
    (r"(?is).*\b(\w+) \1\b.*", True),
    (r"(?:.*\n)+", True),
]
SEARCH = """
RETURN size(apoc.text.regexGroups($text, $pattern)), size(apoc.text.replace($text, $pattern, '')),
    size(apoc.text.split($text, $pattern, -1))
"""
COSTLY = [pytest.mark.slow, pytest.mark.full]


@pytest.mark.parametrize(
    ("paragraphs", "searches"),
    [
        (20, SEARCHES[:3] + SEARCHES[-4:]),
        *(pytest.param(MEGABYTE, [one], marks=COSTLY, id=ascii(one[0])) for one in SEARCHES),
    ],
)
async def test_a_search_finds_the_same_in_each_paragraph(paragraphs, searches):
    async with single_node(CONFIG) as node:
        for pattern, count, rest in searches:
            rows = await rows_of(node, SEARCH, text=PARAGRAPH * paragraphs, pattern=pattern)
            matches = count * paragraphs
            assert rows == [[matches, rest * paragraphs, matches + 1]], pattern


@pytest.mark.parametrize("paragraphs", [120, pytest.param(MEGABYTE, marks=COSTLY)])
async def test_a_whole_text_is_matched(paragraphs):
    async with single_node(CONFIG) as node:
        for pattern, expected in MATCHES:
            found = await value_of(node, "RETURN $s =~ $p", s=PARAGRAPH * paragraphs, p=pattern)
            assert found is expected, pattern


async def test_a_match_is_charged_its_time_and_not_its_worst_case():
    statement = f"RETURN [{', '.join(['$s =~ $p'] * 3)}]"
    async with single_node(CONFIG) as node:
        assert await value_of(node, statement, s="a" * 20_000, p=r"\p{L}+") == [True] * 3
