"""Tests of the patterns that need backtracking. The expected answers are those of Java 17."""

from itertools import count
from time import thread_time

import pytest

from cluster_core.common.config import ClusterConfig
from cluster_core.cypher.regex import backtracking, matcher, matching
from cluster_core.cypher.regex.backtracking import Backtracker
from cluster_core.cypher.regex.linear import Linear
from cluster_core.cypher.regex.programs import program_of
from cluster_core.cypher.runtime.context import ExecutionContext
from cluster_core.errors import TooLarge
from tests.cluster_core.cypher.regex.inline import INLINE, found_in
from tests.cluster_core.cypher.regex.test_regex import CASES as LINEAR_CASES
from tests.cluster_core.cypher.town import value_of
from tests.cluster_core.single_node import single_node

# A pattern, strings that match it, and strings that do not.
CASES = [
    ("limit=(?!-1).+", ["limit=1"], ["limit=-1", "limit=\r"]),
    (r"(?=.*\d)(?=.*[a-z]).{3,}", ["a-1"], ["a-٣", "a1"]),
    (r".*(?<!\.tmp|~)", ["a.txt"], ["a.tmp", "a~"]),
    (r"(?<quote>['|]).*\k<quote>", ["'a'"], ["'a|"]),
    (r"(.)\1{2}\10", ["aaaa0"], ["aaaa"]),
    (r"(a)?\1b", ["aab"], ["b"]),
    (r"(?i)\b(\p{L}+) \1\b", ["éa éA"], ["éa Éa"]),
    (r"(?iu)(\p{L}+) \1", ["éa ÉA"], ["ß ss"]),
    ("a++a|b?+b", ["bb"], ["aa", "b"]),
    ("(?>a|ab)c", ["ac"], ["abc"]),
    ("(?:a|ab){2}+c", ["aac"], ["abac"]),
    (r"\R{2}", ["\r\n\n"], ["\r\n"]),
    (r"[\p{L} ]{1,255}", ["Zoë " * 63], ["a" * 256, "a1"]),
    ("a{1001}", ["a" * 1001], ["a" * 1000]),
    (r"(?:\b\w+\b ?){2}", ["a b"], ["ab"]),
    (r"(?m)a$\n(?-m)b$\n", ["a\nb\n"], ["a\nb"]),
]
SEARCHES = [
    ("(?<=[a-z])(?=[A-Z])", "oneTwoX", [(3, 3, [""]), (6, 6, [""])]),
    (r"(\w)\1|(?=(x))", "😀aax", [(1, 3, ["aa", "a", None]), (3, 3, ["", None, "x"])]),
    ("(?!b)|b", "ba", [(0, 1, ["b"]), (1, 1, [""]), (2, 2, [""])]),
    ("(?=a).+?", "aab", [(0, 1, ["a"]), (1, 2, ["a"])]),
]
EXPLOSIVE = r"(a|aa)+\1[bc]"


def free(work):
    pass


def test_a_pattern_matches_what_it_matches_in_java():
    for pattern, accepted, others in CASES + LINEAR_CASES:
        compiled, end_s = Backtracker(pattern), thread_time() + 60
        assert [text for text in accepted + others if compiled.matches(text, end_s)] == accepted


@pytest.mark.parametrize(("pattern", "text", "expected"), SEARCHES)
def test_a_search_finds_what_it_finds_in_java(pattern, text, expected):
    assert found_in(text, pattern) == expected


def test_only_a_pattern_that_needs_it_backtracks():
    programs = [program_of(case[0], searching=True) for case in LINEAR_CASES]
    assert {type(program) for program in programs} == {Linear}
    assert all(
        matching.matches(accepted[0], pattern, free, INLINE) for pattern, accepted, _ in CASES
    )


@pytest.mark.parametrize(("pattern", "length"), [(EXPLOSIVE, 100), ("(?:(?!.*b).)*", 400_000)])
def test_a_match_that_explodes_is_stopped(pattern, length, short_regex_limits):
    with pytest.raises(TooLarge, match="takes more than 25 ms"):
        matching.matches("a" * length, pattern, free, INLINE)


def test_the_searches_in_one_text_share_the_time_limit(monkeypatch):
    monkeypatch.setattr(backtracking, "thread_time", count().__next__)
    with pytest.raises(TimeoutError):
        list(Backtracker("(?=a)").find_all("a" * 9, end_s=5))


async def test_statements_use_such_patterns_and_give_way_after_each_slow_match(monkeypatch):
    async with single_node(ClusterConfig(partition_count=1)) as node:
        replaced = r"RETURN apoc.text.replace('aab', '(?<x>.)\\1(?=b)', '${x}$1-')"
        assert await value_of(node, replaced) == "aa-b"

        unpaused, pause = [], ExecutionContext.pause

        async def counted(run):
            unpaused.append(run.work)
            await pause(run)

        monkeypatch.setattr(ExecutionContext, "pause", counted)
        monkeypatch.setattr(matcher, "thread_time", count(0, 0.02).__next__)
        monkeypatch.setattr(backtracking, "_left_s", lambda _: 1.0)
        for statement in (
            "UNWIND range(1, 300) AS i WITH i WHERE 'n' + i =~ 'n(?!1).+' RETURN count(*)",
            "RETURN size([i IN range(1, 300) WHERE 'n' + i =~ 'n(?!1).+'])",
            "RETURN reduce(n = 0, i IN range(1, 300) | n + toInteger('n' + i =~ 'n(?!1).+'))",
        ):
            assert await value_of(node, statement) == 189
            assert 20_000 <= max(unpaused) < 40_000
