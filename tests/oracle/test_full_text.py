"""Compares every full-text analyzer, and the scores of fuzzy words, with a real Neo4j."""

import random
import re

import numpy as np
import pytest
from neo4j import GraphDatabase

from benchmarks.neo4j_server import QUICK_START, Neo4jMissing, neo4j_server
from cluster_core.common.scheduling.time_slice import in_chunks
from cluster_core.search.text import ANALYZERS, TextStructure, escape_query
from cluster_core.search.text.stemmers import unaccented
from tests.cluster_core.search.test_text_queries import FOUND, FUZZY_SCORES, NAMES
from tests.oracle.texts import COMMON, TEXTS
from tests.prerequisites import missing

pytestmark = [pytest.mark.slow, pytest.mark.full, pytest.mark.process, pytest.mark.timeout(900)]

ONLY_IN_NEO4J = {"bulgarian", "galician", "latvian", "sorani", "thai"}
ONLY_HERE = {"tamil"}
KEPT_STOP_WORDS = {"greek": r"\bτης\b", "irish": r"\b(an|na)\b", "persian": r"\bها\b"}
"""Neo4j drops them from a query that requires them, and so finds more."""

SEARCH = """
UNWIND $queries AS query
CALL db.index.fulltext.queryNodes('texts', query) YIELD node, score
RETURN query, node.row, score
"""


@pytest.fixture(scope="module")
def neo4j(tmp_path_factory):
    home, settings = tmp_path_factory.mktemp("neo4j"), {"server.memory.pagecache.size": "64m"}
    try:
        with (
            neo4j_server(home, settings=settings, jvm_options=QUICK_START) as server,
            GraphDatabase.driver(server.url, auth=None, telemetry_disabled=True) as driver,
            driver.session(database="neo4j") as session,
        ):
            yield lambda text, **parameters: session.run(text, parameters).values()
    except Neo4jMissing as error:
        missing("maven", str(error))


def their_hits(neo4j, analyzer, texts, queries):
    """Return the score of each matching row, for each query."""
    neo4j("DROP INDEX texts IF EXISTS")
    neo4j("MATCH (n) DELETE n")
    neo4j("UNWIND range(0, size($all) - 1) AS at CREATE (:T {row: at, a: $all[at]})", all=texts)
    options = f"OPTIONS {{indexConfig: {{`fulltext.analyzer`: '{analyzer}'}}}}"
    neo4j(f"CREATE FULLTEXT INDEX texts FOR (n:T) ON EACH [n.a] {options}")
    neo4j("CALL db.awaitIndexes()")
    hits = {query: {} for query in queries}
    for query, row, score in neo4j(SEARCH, queries=list(hits)):
        hits[query][row] = score
    return hits


def our_hits(analyzer, texts, queries):
    structure = TextStructure(["a"], {"fulltext.analyzer": analyzer})
    structure.add(0, [structure.entry_of({"a": text}) for text in texts])
    structure.maintain()
    is_visible, hits = np.ones(len(texts), bool), {}
    for query in queries:
        rows, scores = structure.search(structure.parse(query), None, is_visible, [])
        hits[query] = dict(zip(rows.tolist(), scores.tolist(), strict=True))
    return hits


def queries_for(text):
    """Yield what a user may type to find a text, with and without its accents."""
    for spelling in (text, unaccented(text), text.upper()):
        yield f'"{spelling}"'
        yield " AND ".join(map(escape_query, spelling.split()))
        for word in spelling.split():
            yield escape_query(word)
            for end in range(2, len(word) + 1):
                if (start := word[:end])[-1] not in "'’":  # Lucene makes l'* match everything
                    yield f"{escape_query(start)}*"
                if start.isalpha():
                    yield f"{start[:-2]}?{start[-1]}*"
            if len(word) > 4 and re.fullmatch(r"\w+", word):
                yield from (f"{word}~1", f"{word[:2]}{word[3:]}~2", f"*{word[2:5]}*")


def test_only_the_known_analyzers_are_missing(neo4j):
    theirs = {row[0] for row in neo4j("CALL db.index.fulltext.listAvailableAnalyzers()")}
    assert (theirs - ANALYZERS.keys(), ANALYZERS.keys() - theirs) == (ONLY_IN_NEO4J, ONLY_HERE)


@pytest.mark.parametrize("analyzer", sorted(ANALYZERS.keys() - ONLY_HERE))
def test_an_analyzer_finds_what_neo4j_finds(neo4j, analyzer):
    texts = TEXTS.get(analyzer, COMMON).split("|")
    queries = [query for text in texts for query in queries_for(text)]
    theirs, ours = their_hits(neo4j, analyzer, texts, queries), our_hits(analyzer, texts, queries)
    assert {row for hits in theirs.values() for row in hits} == set(range(len(texts)))
    missed = {query for query in queries if theirs[query].keys() - ours[query].keys()}
    excused = re.compile(KEPT_STOP_WORDS.get(analyzer, "$^"), re.IGNORECASE)
    assert [it for it in missed if not ((" AND " in it or '"' in it) and excused.search(it))] == []


def test_the_expectations_of_the_quick_tests_are_those_of_neo4j(neo4j):
    for analyzer, cases in FOUND.items():
        texts, queries = map(list, zip(*cases, strict=True))
        hits = their_hits(neo4j, analyzer, texts, queries)
        assert [query for row, query in enumerate(queries) if row not in hits[query]] == []
    for query, hits in their_hits(neo4j, "standard", NAMES, FUZZY_SCORES).items():
        assert hits == pytest.approx(FUZZY_SCORES[query], abs=1e-5), query


def test_fuzzy_words_score_as_in_neo4j(neo4j):
    """All words are equally frequent, because Neo4j does not blend frequencies as Lucene does."""
    rng = random.Random(0)
    words = sorted({"".join(rng.choices("abcdé", k=rng.randint(3, 7))) for _ in range(80)})
    texts = [
        " ".join(word for word in part for _ in range(rng.randint(1, 3)))
        for size in (1, 2, 5, 30)
        for part in in_chunks(rng.sample(words, len(words)), size)
    ]
    typos = [f"{word[:-1]}x~{rng.randint(1, 2)}" for word in words]
    queries = [*typos, *(f"{a} AND {b}~^2" for a, b in zip(typos, words[::-1], strict=True))]
    ours = our_hits("standard", texts, queries)
    for query, hits in their_hits(neo4j, "standard", texts, queries).items():
        assert ours[query] == pytest.approx(hits, abs=1e-4), query
