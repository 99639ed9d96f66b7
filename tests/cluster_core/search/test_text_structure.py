"""The full-text structure: tantivy's path against the exact one, removal, and saved copies."""

import random
import tracemalloc
import unicodedata
from concurrent.futures import ThreadPoolExecutor
from unittest.mock import Mock

import msgspec
import numpy as np
import pytest

from cluster_core.search.structure import Counts, sum_of
from cluster_core.search.text import TextStructure, candidates, fuzzy, inverted_index, loads
from cluster_core.search.text import structure as module
from cluster_core.search.workers import INLINE_US_MAX

WORDS = [
    "the",
    "of",
    *(a + b + c for a in "bcé" for b in ("a", "ab", "ba") for c in ("", "b", "tt")),
]
FREQUENCIES = [1 / rank for rank in range(1, len(WORDS) + 1)]


def new(analyzer="standard"):
    return TextStructure(["a", "b"], {"fulltext.analyzer": analyzer})


def phrase(rng, count):
    return " ".join(rng.choices(WORDS, FREQUENCIES, k=count))


def random_entries(rng, count, analyzer="standard"):
    structure, entries = new(analyzer), []
    while len(entries) < count:
        document = {"a": phrase(rng, rng.choice([0, 2, 5, 9, 90]))}
        if rng.random() < 0.3:
            document["b"] = [phrase(rng, 3), phrase(rng, rng.randint(0, 70))]
        if entry := structure.entry_of(document):
            entries.append(entry)
    return entries


def random_query(rng, depth=0):
    def clause():
        word, other = rng.choices(WORDS, k=2)
        forms = [word] * 5 + [
            f'"{phrase(rng, rng.randint(2, 3))}"{rng.choice(["", "", "~1", "~3"])}',
            f"{word}~{rng.randint(1, 2)}",
            rng.choice([f"{word[:2]}*", f"?{word[1:]}", f"/{word}|.b+/", "*"]),
            f"[{word} TO {other}}}",
        ]
        if depth < 2:
            forms.append(f"({random_query(rng, depth + 1)})")
        prefix = rng.choice(["", "", "", "+", "-"]) + rng.choice(["", "", "a:", "b:"])
        return prefix + rng.choice(forms) + rng.choice(["", "", "^3", "^0.2"])

    return rng.choice([" ", " ", " AND "]).join(clause() for _ in range(rng.randint(1, 3)))


def drain(structure):
    while structure.backlog:
        structure.maintain()


def scores(structure, text, is_visible, limit=None, extra=()):
    hits = structure.search(structure.parse(text), limit, is_visible, extra)
    return dict(zip(hits.rows.tolist(), hits.scores.tolist(), strict=True))


@pytest.mark.parametrize("is_divided", [False, pytest.param(True, marks=pytest.mark.slow)])
@pytest.mark.parametrize("seed", range(3))
def test_results_depend_only_on_the_visible_entries(seed, is_divided, monkeypatch):
    if is_divided:
        monkeypatch.setattr(loads, "CALL_MAX", loads.Load(1e9, 5_000 * (seed + 1)))
        monkeypatch.setattr(loads, "_AUTOMATON_BYTES_MAX", 30_000)
        monkeypatch.setattr(loads, "_REGEX_SIZE_MAX", 9)
        monkeypatch.setattr(inverted_index, "_LISTED_WORDS_MAX", 8)
        monkeypatch.setattr(candidates, "_EXPANDED_WORDS_MAX", 12)
    monkeypatch.setattr(module, "SMALL_INDEX", 0)
    rng = random.Random(seed)
    analyzer = ("standard", "french", "standard")[seed]
    entries = random_entries(rng, 240, analyzer)
    is_visible = np.array([rng.random() < (0.9, 0.5, 0.15)[seed] for _ in entries[:230]])
    library, exact = new(analyzer), new(analyzer)
    for row in range(0, 240, 20):
        library.add(row, entries[row : row + 20])
        library.remove(np.flatnonzero(~is_visible[:row])[::3])
        if row < 200:
            library.maintain()
    visible = np.flatnonzero(is_visible).tolist()
    for row in visible:
        exact.add(row, [entries[row]])
    for _ in range(100):
        text, extra = random_query(rng), entries[: rng.choice([0, 3])]
        expected = scores(exact, text, is_visible, None, extra)
        assert scores(library, text, is_visible, None, extra) == expected, text
        best = scores(library, text, is_visible, 3, extra)
        assert best.items() <= expected.items(), text
        assert list(best.values()) == pytest.approx(list(expected.values())[:3], rel=0.01), text


def test_an_extra_entry_scores_as_it_will_once_added():
    entries, structure = random_entries(random.Random(0), 50), new()
    entries.append(structure.entry_of({"a": "ba ca"}))
    structure.add(0, entries[:50])
    drain(structure)
    before = scores(structure, "ba ca", np.ones(50, bool), extra=entries[50:])
    structure.add(50, entries[50:])
    before[50] = before.pop(~0)
    assert scores(structure, "ba ca", np.ones(51, bool)) == before


def test_maintenance_completes_a_large_correction_of_the_statistics(monkeypatch):
    entries, structure, small = random_entries(random.Random(0), 100), new(), new()
    structure.add(0, entries)
    small.add(0, entries[:20])
    drain(structure)
    monkeypatch.setattr(module, "ALIGN_CHARACTERS", 500)
    is_visible = np.ones(20, bool)
    expected = scores(small, "ba", is_visible)
    assert scores(structure, "ba", is_visible) == expected
    assert structure.backlog
    assert scores(structure, "ba", np.arange(100) < 20) == expected
    drain(structure)
    assert scores(structure, "ba", is_visible) == expected


@pytest.mark.parametrize("analyzer", ["standard", "french"])
def test_parts_of_an_index_score_like_the_whole_with_the_sum_of_their_counts(analyzer, monkeypatch):
    for owner in (module, fuzzy):
        monkeypatch.setattr(owner, "BLENDED_WORDS", 3)
    rng, whole, parts = random.Random(0), new(analyzer), [new(analyzer), new(analyzer)]
    entries, is_visible = random_entries(rng, 80, analyzer), np.ones(80, bool)
    for structure, some in zip([whole, *parts], [entries, entries[:50], entries[50:]], strict=True):
        structure.add(0, some)
        drain(structure)
    for text in [random_query(rng) for _ in range(20)]:
        query, found = whole.parse(text), {}
        totals = sum_of([it.counts(query, is_visible, []) for it in parts])
        for part, first in zip(parts, (0, 50), strict=True):
            rows, values = part.search(query, None, is_visible, [], totals=totals)
            found.update(zip((rows + first).tolist(), values.tolist(), strict=True))
        assert found == scores(whole, text, is_visible), text


def test_the_counts_of_a_reduced_structure_fit_a_whole_one():
    structure, is_visible = new("french"), np.ones(2, bool)
    structure.add(0, [structure.entry_of({"a": text}) for text in ("Hôtel Linda", "gare")])
    query = structure.parse("hotel lindx~1")
    own = structure.counts(query, is_visible, [])
    theirs = Counts([2, 0, 3, 0, 0, 0, 0, 0], [], [])  # as a reduced one counts the same rows
    assert own.primary == theirs.primary
    assert sum_of([own, theirs])[1:] == own[1:]
    hits = structure.search(query, None, is_visible, [], totals=theirs)
    assert {0: hits.scores.item()} == scores(structure, "hotel lindx~1", is_visible)


def test_a_search_without_a_limit_returns_every_match_and_removal_frees_memory():
    structure = new()
    structure.add(0, [structure.entry_of({"a": f"ba w{n}"}) for n in range(1500)])
    drain(structure)
    assert list(scores(structure, "ba", np.ones(1500, bool))) == list(range(1500))
    assert list(scores(structure, "ba", np.arange(1500) == 1400, 5)) == [1400]
    size = structure.size_bytes
    structure.remove(np.arange(1500))
    drain(structure)
    assert scores(structure, "*:*", np.zeros(1500, bool)) == {}
    assert structure.size_bytes < size / 10


def test_searches_see_every_row_once_while_it_moves_into_the_library():
    structure = new()

    def write():
        for row in range(0, 400, 40):
            structure.add(row, [structure.entry_of({"a": "ba"})] * 40)
            added.append(row + 40)
            structure.maintain()

    added = [0]
    with ThreadPoolExecutor(1) as pool:
        writing = pool.submit(write)
        while not writing.done():
            count = added[-1]
            hits = structure.search(structure.parse("ba"), None, np.ones(count, bool), [])
            assert hits.rows.tolist() == list(range(count))
        writing.result()


def test_a_saved_copy_loads_up_to_a_row_and_an_unusable_one_is_refused(tmp_path):
    structure, loaded = new(), new()
    structure.add(0, random_entries(random.Random(0), 60))
    structure.remove(np.arange(5))
    structure.save(tmp_path)
    loaded.load(tmp_path, 50)
    drain(loaded)
    is_visible = np.arange(60) >= 5
    assert scores(loaded, "ba ca", is_visible) == scores(structure, "ba ca", is_visible[:50]) != {}
    for other, folder, row_count in [
        (new(), tmp_path, 61),
        (new(), tmp_path / "missing", 1),
        (TextStructure(["a", "b"], {}), tmp_path, 1),
    ]:
        with pytest.raises(ValueError, match="saved full-text index"):
            other.load(folder, row_count)


def test_saving_long_texts_takes_little_memory(tmp_path):
    structure, loaded = new(), new()
    entries = [(f" {row}{'x' * 100_000} ", "") for row in range(200)]
    structure.add(0, entries)
    structure.add(5_000, entries[:1])
    tracemalloc.start()
    try:
        structure.save(tmp_path)
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak < 5 << 20
    loaded.load(tmp_path, 5_001)
    assert loaded._entries == structure._entries


def write_copy(folder, version, analyzer):
    frame = msgspec.msgpack.encode([[" paris ", ""], None, [" lyon ", " lyon "]])
    header = msgspec.msgpack.encode([version, analyzer, ["a", "b"]])
    (folder / "unicode").write_text(unicodedata.unidata_version)
    (folder / "entries").write_bytes(header + len(frame).to_bytes(8, "big") + frame)


@pytest.mark.parametrize(
    ("version", "analyzer", "is_stale"),
    [(2, "standard", False), (3, "turkish", False), (-3, "french", True)],
)
def test_a_copy_with_the_current_analysis_answers(tmp_path, version, analyzer, is_stale):
    write_copy(tmp_path, version, analyzer)
    (structure := new(analyzer)).load(tmp_path, 3)
    structure.add(3, [structure.entry_of({"a": "Lyon"})])
    structure.maintain()
    assert structure.is_stale == is_stale
    assert sorted(scores(structure, "lyon", np.arange(4) != 1)) == [2, 3]


@pytest.mark.parametrize(("version", "analyzer"), [(1, "standard"), (2, "turkish"), (2, "french")])
def test_a_copy_with_an_earlier_analysis_is_refused(tmp_path, version, analyzer):
    write_copy(tmp_path, version, analyzer)
    with pytest.raises(ValueError, match="another format"):
        new(analyzer).load(tmp_path, 3)


@pytest.mark.parametrize("version", [None, "14.0.0"])
def test_a_copy_of_another_unicode_version_answers_and_stays_stale(tmp_path, version):
    (structure := new()).add(0, [structure.entry_of({"a": "Lyon"})])
    structure.save(tmp_path)
    (current := new()).load(tmp_path, 1)
    assert not current.is_stale
    (tmp_path / "unicode").unlink()
    if version:
        (tmp_path / "unicode").write_text(version)
    for _ in range(2):
        (old := new()).load(tmp_path, 1)
        assert old.is_stale
        assert not old.is_reduced
        assert list(scores(old, "lyon", np.ones(1, bool))) == [0]
        old.save(tmp_path)


def test_a_copy_of_a_later_release_is_refused(tmp_path, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(module, "_FILE_VERSION", 3)
        new().save(tmp_path)
    with pytest.raises(ValueError, match="another format"):
        new().load(tmp_path, 0)


@pytest.mark.parametrize("query", ["/.*a.{8}/", "word~2"])
def test_an_automaton_is_never_built_on_the_event_loop(query):
    structure = new()
    assert structure.cost(structure.parse(query), 10) > INLINE_US_MAX
    assert structure.cost(structure.parse("word"), 10) <= INLINE_US_MAX


def test_a_listed_clause_finds_words_that_the_statistics_lack(monkeypatch):
    structure, rows = new(), np.arange(40)
    structure.add(0, [structure.entry_of({"a": f"w{row}"}) for row in rows])
    drain(structure)
    assert list(scores(structure, "/w.{1,60}/", rows < 1)) == [0]
    monkeypatch.setattr(module, "ALIGN_CHARACTERS", 1)
    assert list(scores(structure, "/w.{1,60}/", rows >= 0)) == rows.tolist()


@pytest.mark.parametrize("suffix", ["~", "*"])
def test_no_automaton_is_built_for_a_long_word_of_many_scripts(suffix, monkeypatch):
    word = "".join(chr(0x20000 + 64 * at) for at in range(240))
    structure = TextStructure(["a"], {"fulltext.analyzer": "keyword"})
    structure.add(0, [structure.entry_of({"a": text}) for text in (word[9:], word + "x")])
    structure.maintain()
    monkeypatch.setattr(inverted_index, "Query", spy := Mock(wraps=inverted_index.Query))
    assert list(scores(structure, word + suffix, np.ones(2, bool))) == [1]
    assert not spy.fuzzy_term_query.called


def test_many_fuzzy_words_are_searched_in_calls_that_fit_the_charged_memory(monkeypatch):
    words = [f"longword{number}" for number in range(10, 26)]
    structure, sizes = new(), []
    structure.add(0, [structure.entry_of({"b": text}) for text in (words[0], " ".join(words))])
    structure.maintain()
    monkeypatch.setattr(loads, "CALL_MAX", loads.Load(1e9, 40 * loads._TERM_BYTES))
    monkeypatch.setattr(inverted_index, "Query", spy := Mock(wraps=inverted_index.Query))
    search = inverted_index.Reader.scores

    def recorded(*arguments):
        sizes.append(spy.term_query.call_count)
        spy.reset_mock()
        return search(*arguments)

    monkeypatch.setattr(inverted_index.Reader, "scores", recorded)
    text = " AND ".join(f"{word}~2" for word in words)
    assert list(scores(structure, text, np.ones(2, bool))) == [1, 0]
    assert (sum(sizes), max(sizes)) == (16 * 16, 32)
    assert (
        max(sizes) * loads._TERM_BYTES
        < structure.working_bytes(structure.parse(text), 10)
        < 33 << 20
    )


def test_a_rare_fuzzy_word_is_expanded_without_a_pass_over_the_vocabulary(monkeypatch):
    structure, is_visible = new(), np.arange(204) != 201
    texts = [*(f"w{row:03}" for row in range(200)), "linda young", "lindy", "lynda", "lnida"]
    entries = [structure.entry_of({"a": text}) for text in texts]
    structure.add(0, entries[:203])
    drain(structure)
    structure.add(203, entries[203:])
    (exact := new()).add(0, entries)
    extra = [structure.entry_of({"a": "linde"})]
    assert scores(structure, "w00x~2", is_visible) == scores(exact, "w00x~2", is_visible)
    monkeypatch.setattr(structure, "_vocabulary", Mock(side_effect=AssertionError))
    found = scores(structure, "a:linda~1", is_visible, extra=extra)
    assert found == scores(exact, "a:linda~1", is_visible, extra=extra)
    assert sorted(found) == [~0, 200, 202, 203]


def test_a_fuzzy_search_scores_only_its_best_candidates(monkeypatch):
    structure = new()
    texts = [f"linda {'x ' * (row % 30)}" for row in range(300)]
    structure.add(0, [structure.entry_of({"a": text}) for text in texts])
    drain(structure)
    monkeypatch.setattr(module, "score", spy := Mock(wraps=module.score))
    assert [row % 30 for row in scores(structure, "lindx~2", np.ones(300, bool), 3)] == [0] * 3
    assert sum(len(call.args[1]) for call in spy.call_args_list) < 100


def test_a_fuzzy_word_with_countless_distant_matches_scores_only_its_best(monkeypatch):
    monkeypatch.setattr(candidates, "_EXPANDED_WORDS_MAX", 50)
    texts = ["ab", "ax", "xb", *(f"{row % 100:02}" for row in range(400))]
    entries, is_visible = [new().entry_of({"a": text}) for text in texts], np.ones(403, bool)
    (exact := new()).add(0, entries)
    (structure := new()).add(0, entries)
    drain(structure)
    assert scores(structure, "ab~2", is_visible) == scores(exact, "ab~2", is_visible)
    monkeypatch.setattr(module, "score", spy := Mock(wraps=module.score))
    assert list(scores(structure, "ab~2", is_visible, 3)) == [0, 1, 2]
    assert sum(len(call.args[1]) for call in spy.call_args_list) < 50


def test_a_reduced_structure_ignores_the_secondary_analyzer_and_its_totals(tmp_path):
    config, is_visible = {"fulltext.analyzer": "brazilian"}, np.ones(1, bool)
    whole, reduced = (TextStructure(["a"], config, reduces=it) for it in (False, True))
    for structure in (whole, reduced):
        structure.add(0, [structure.entry_of({"a": "São Paulo"})])
    text = "são AND paulx~1"
    totals = sum_of([it.counts(it.parse(text), is_visible, []) for it in (whole, reduced)])
    reduced.save(tmp_path)
    (loaded := TextStructure(["a"], config)).load(tmp_path, 1)
    assert (loaded.is_reduced, whole.is_reduced) == (True, False)
    for structure in (whole, loaded):
        hits = structure.search(structure.parse(text), 5, is_visible, [], totals=totals)
        assert hits.rows.tolist() == [0]
