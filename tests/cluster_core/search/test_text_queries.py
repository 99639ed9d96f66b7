"""Full-text query syntax and analyzers, both before and after entries reach tantivy."""

import random

import numpy as np
import pytest

from cluster_core.errors import InvalidRequest
from cluster_core.search.text import ANALYZERS, TextStructure, escape_query, text_config
from cluster_core.search.text.entries import GAP

BOOKS = [
    {"title": "The quick brown fox", "the tags": ["red wine", "cheese"]},
    {"title": "A brown dog", "the tags": "quick"},
    {"title": "Fox and dog", "the tags": [1, "wine"]},
    {"title": "C++ (NOT for beginners)", "the tags": "550e8400-e29b-41d4"},
]


def indexed(documents, analyzer="standard-no-stop-words", *, maintained=True):
    names = list(dict.fromkeys(name for document in documents for name in document))
    structure = TextStructure(names, {"fulltext.analyzer": analyzer})
    structure.add(0, [structure.entry_of(document) for document in documents])
    if maintained:
        structure.maintain()
    return structure


def search(structure, text, analyzer=None):
    hits = structure.search(structure.parse(text, analyzer), None, np.ones(9, bool), [])
    assert all(0 < score < np.inf for score in hits.scores)
    return dict(zip(hits.rows.tolist(), hits.scores.tolist(), strict=True))


@pytest.fixture(scope="module")
def books():
    return indexed(BOOKS), indexed(BOOKS, maintained=False)


MATCHES = {
    "FOX": [0, 2],
    "fox dog": [0, 1, 2],
    "fox || dog": [0, 1, 2],
    "fox AND dog": [2],
    "fox && !dog": [0],
    "fox NOT dog": [0],
    "+fox dog": [0, 2],
    "fox - dog": [0, 1, 2],
    "fox-dog": [0, 1, 2],
    "cheese OR brown AND dog": [1],
    "(cheese OR dog) AND brown": [0, 1],
    "NOT fox": [],
    "*:* -fox": [1, 3],
    "*:* -qu*": [2, 3],
    '*:* -"brown dog"': [0, 2, 3],
    "title:quick": [0],
    r"the\ tags:(quick cheese)": [0, 1],
    "unknown:fox": [],
    "fox AND unknown:fox": [],
    '"brown fox"': [0],
    '"quick fox"': [],
    '"quick fox"~1': [0],
    '"fox brown"~1': [],
    '"fox brown"~2': [0],
    '"fox fox"~9': [],
    '"wine cheese"': [],
    "BRO*": [0, 1],
    "*ee?e": [0],
    "?": [1, 3],
    "fxo~1": [0, 2],
    "quack~": [0, 1],
    "brwn~0.7 AND dgo~2": [1],
    "title:[dog TO for]": [1, 2, 3],
    "title:{dog TO fox}": [3],
    "title:[quick TO *]": [0],
    "/[d-f]o(g|x)/": [0, 1, 2],
    r"/\d{3}e.*/": [3],
    "/.*e.{12}|dog/": [1, 2],
    "fox^0 dog^2.5": [0, 1, 2],
    r"\N\O\T \(yet\)": [3],
    r"\u0066ox": [0, 2],
    r'the\ tags:"550e8400-e29b-41d4" AND (for)': [3],
    **{text: [] for text in ("", "  ", "...", "!!!", "(", '""', "-")},
}


@pytest.mark.parametrize("text", MATCHES)
def test_a_query_finds_its_matches(books, text):
    in_library, in_backlog = (search(structure, text) for structure in books)
    assert sorted(in_library) == MATCHES[text]
    assert in_library == in_backlog


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("a (b", "position 3: this parenthesis is not closed"),
        ("a) b", "position 2: this parenthesis was not opened"),
        ('a "b', "position 3: this quotation mark"),
        ("a AND", "position 6: expected a word"),
        ("OR a", "position 1: expected a word"),
        ("a:", "position 3: expected a word"),
        ("a^", "position 2: a number"),
        ("a\\", "position 2: a character must follow"),
        ("and/or", "position 4: this regular expression"),
        ("[a TO]", "position 1: a range"),
        ("/(a/", "position 1: in this pattern"),
        ("/a&b/", "not supported"),
        ("/(a{999}){999}/", "in this pattern"),
        ("/.{300}a/", "too complex"),
        pytest.param("(" * 5000 + "a", "nested at most", id="depth"),
        pytest.param("a " * 2000, "at most 1,024 words", id="words"),
        pytest.param("a~ " * 100, "at most 64", id="scans"),
        pytest.param("a" * 40_000, "at most 32,768", id="length"),
        (7, "must be a string"),
    ],
)
def test_a_malformed_query_is_refused(books, text, message):
    with pytest.raises(InvalidRequest, match=message):
        books[0].parse(text)


def test_random_text_is_searched_or_refused_and_escaped_text_is_only_words(books):
    pieces = [
        *'+-!():^[]"{}~*?\\/&| \n.2é\x01\ud800',
        "fox",
        "dog",
        "AND",
        "OR",
        "NOT",
        " TO ",
        "u",
    ]
    rng = random.Random(1)
    for _ in range(1500):
        text = "".join(rng.choices(pieces, k=rng.randint(1, 6)))
        words = ANALYZERS["standard-no-stop-words"].words(text)
        assert {term.word for term in books[0].parse(escape_query(text)).terms} == set(words), text
        try:
            expected = search(books[1], text)
        except InvalidRequest:
            continue
        assert search(books[0], text) == expected, text


def test_scores_are_bm25_over_the_entries_that_have_the_property():
    structure = indexed([{"a": "x y y"}, {"a": "z"}, {"b": "y"}])
    expected = np.log(1 + 1.5 / 1.5) * 2 / (2 + 1.2 * (0.25 + 0.75 * 3 / 2))
    assert search(structure, "a:y") == {0: pytest.approx(expected)}
    assert search(structure, "a:y^3") == {0: pytest.approx(3 * expected)}


def test_closer_fuzzy_words_score_higher():
    structure = indexed([{"a": "honk"}, {"a": "hank"}, {"a": "hanks"}])
    assert list(search(structure, "hanks~2")) == [2, 1, 0]


NAMES = [
    "Linda Young Foundation annual report",
    "Linda Young",
    "Lynda Yong",
    "Lynda Yong Ltd",
    "Al",
]
FUZZY_SCORES = {
    "Lindx~2 AND Yoxng~2": {1: 0.70308, 2: 0.59322, 3: 0.50541, 0: 0.46218},
    "lynda~": {2: 0.43942, 3: 0.37438, 1: 0.35154, 0: 0.23109},
    "xy~2": {4: 0.0},
}


@pytest.mark.parametrize("text", FUZZY_SCORES)
def test_fuzzy_words_score_as_in_neo4j(text):
    found = search(indexed([{"a": name} for name in NAMES]), text)
    assert found == pytest.approx(FUZZY_SCORES[text], abs=1e-5)
    assert list(found) == list(FUZZY_SCORES[text])


def test_a_rare_misspelling_ranks_below_the_word_itself():
    structure = indexed([{"a": name} for name in ["Lynda", *["Linda"] * 7]])
    assert list(search(structure, "linda~")) == [*range(1, 8), 0]


FOUND = {
    "arabic": [("واليوم", "اليوم"), ("أحمد", "احم*")],
    "armenian": [("քաղաքներ", "քաղաք")],
    "basque": [("mendian", "mendiak")],
    "brazilian": [
        ("São Paulo", "sao"),
        ("informações", "informacao"),
        ("informação", "informacao"),
    ],
    "catalan": [("l'estació", "estació"), ("estació", "l'est*")],
    "classic": [("U.S.A.", "usa"), ("XL-500", "xl-5*"), ("Ada's", "ada"), ("AT&T", "at&*")],
    "czech": [("hradech", "hrad")],
    "dutch": [("goede", "goed"), ("kinderen", "kind"), ("wél", "wel")],
    "french": [
        *(("Hôtel", query) for query in ("hotel", "hotels", "hot*", "h?tel", "hotle~1", "l'hot*")),
        ("L’école des élèves", '"ecole des eleves"'),
        ("théâtre", "theatre"),
    ],
    "german": [
        *(("Müller", query) for query in ("Müll*", "mül*", "Mueller", "Muel*", "M?ll", "Mülk~1")),
        ("Straße", "Straß*"),
        ("natürlich", "natürl*"),
    ],
    "greek": [("Αθήνα", "Αθή*"), ("ίδιο", "ιδιο")],
    "hindi": [("हिन्दी", "हिंदी"), ("किताबें", "किताब")],
    "indonesian": [("membaca", "baca")],
    "irish": [("na nOileán", "oileán"), ("b'fhéidir", "féidir")],
    "italian": [("italiani", "italiano"), ("coll'amico", "amico"), ("università", "universit*")],
    "lithuanian": [("miestuose", "miestas")],
    "persian": [("کتاب\u200cها", "كتاب")],
    "portuguese": [("informação", "informacao"), ("dias", "dia"), ("bons", "bom")],
    "spanish": [("García", "garcia"), ("ciudades", "ciudad"), ("habitación", "habitac*")],
    "turkish": [("Ankara’ya", "ankara")],
    "unicode_whitespace": [("a\u2003B", "B")],
}
"""Texts, and a query by which Neo4j finds each. ``tests/oracle/test_full_text.py`` confirms it."""


@pytest.mark.parametrize("analyzer", FOUND)
def test_a_text_is_found_as_in_neo4j(analyzer):
    texts = [{"a": text} for text, _ in FOUND[analyzer]]
    structure = indexed([*texts, {"a": "zzz"}], analyzer, maintained=False)
    for row, (_, query) in enumerate(FOUND[analyzer]):
        assert search(structure, query).keys() & {row, len(texts)} == {row}, query


def test_a_word_matches_by_either_stemmer_and_scores_once():
    structure = indexed([{"a": "hablamos"}, {"a": "García"}, {"a": "año"}, {"a": "Sol"}], "spanish")
    assert list(search(structure, "hablar")) == [0]
    assert sorted(search(structure, "* -garcia -hablar")) == [2, 3]
    assert search(structure, "ano") == {}
    assert search(structure, "sol") == {3: pytest.approx(np.log(1 + 3.5 / 1.5) / 2.2)}
    assert search(structure, "s*") == {3: 1}
    assert list(search(structure, "garci", "whitespace")) == [1]


def test_a_secondary_analyzer_makes_no_query_invalid():
    structure = indexed([{"a": "été"}], "french")
    for text in ("/[z-é]t.?/", "été " * 1024, "ét* " * 64):
        assert list(search(structure, text)) == [0]


def test_stop_words_are_left_out_of_queries_but_keep_their_position():
    structure = indexed([{"a": "king of Spain"}, {"a": "king Spain"}], "english")
    assert search(structure, "the of") == {}
    assert sorted(search(structure, "+the +kings")) == [0, 1]
    assert list(search(structure, '"the king in Spain"')) == [0]
    assert search(structure, "kings", "whitespace") == {}


def test_invisible_characters_are_ignored_in_every_kind_of_clause():
    structure = indexed([{"a": "data\xadbase"}, {"a": "data base"}])
    for text in ("database", "data\xadbase", "data\xadb*", "*a\xadb?se", "data\xadbose~1"):
        assert list(search(structure, text)) == [0], text
    assert search(structure, "\xad~1") == {}


def test_a_keyword_keeps_its_spaces_and_case():
    structure = indexed([{"a": "New York"}, {"a": "New"}, {"a": "𠀀" * 20_000}], "keyword")
    for text in ('"New York"', escape_query("New York"), r"New\ Y*", "/New .*/", "New?York"):
        assert list(search(structure, text)) == [0]
    assert search(structure, "new") == {}
    assert list(search(structure, "𠀀*")) == [2]


@pytest.mark.parametrize(
    ("analyzer", "text", "words"),
    [
        (
            "standard",
            "O'Neil's snake_case __ 3.14 1,000 v2.x",
            "o'neil's snake_case 3.14 1,000 v2 x",
        ),
        ("standard", "É O'Neil's a_b 3.14 v2.x", "é o'neil's a_b 3.14 v2 x"),
        ("standard", "ada@example.org 550e-41d4", "ada example.org 550e 41d4"),
        ("standard", "東京のタワーabc 한국어 हिन्दी", "東 京 の タワー abc 한국어 हिन्दी"),
        pytest.param("standard", "x" * 256, "x" * 255 + " x", id="long"),
        ("standard", "Silben\xadtren\xadnung a\u2060b c\u200bd", "silbentrennung ab c d"),
        ("standard", "کتاب\u200cها ශ්\u200dරී \u200fשלום\u200e", "کتابها ශ්රී שלום"),
        ("standard", "area³ 5½ CO₂ ①st Ⅷ", "area 5 co st ⅷ"),
        ("standard", "⌛⭕x ▶\ufe0f Brand® 🇳🇴🇸🇪", "⌛ ⭕ x ▶ brand ® 🇳🇴 🇸🇪"),
        ("standard", "👋🏿👩\u200d🚀 x\u200d🚀 #\ufe0f\u20e3", "👋🏿 👩\u200d🚀 x 🚀 #\u20e3"),
        ("standard", "rene\u0301's カ\u3099ス 𑀓𑀸𑀮", "rene\u0301's カ\u3099ス 𑀓𑀸𑀮"),
        ("english", "walk\xading¹", "walk"),
        ("simple", "area³", "area"),
        ("whitespace", "a\xadb³", "a\xadb³"),
        ("cjk", "Brand™ area³ shop℠ ｶﾞｽ 東\ufe00京", "brand ™ area shop ガス 東京"),
        ("email", "ada@example.org²", "ada@example.org"),
        ("standard-folding", "Crème Straße", "creme strasse"),
        ("simple", "R2-D2's", "r d s"),
        ("stop", "the end", f"{GAP} end"),
        ("whitespace", "A-b\x01c.", "A-b c."),
        ("cjk", "東京都 ＡＢ 京", "東京 京都 ab 京"),
        ("email", "Ada@example.org, http://a.b/c.", "ada@example.org http://a.b/c"),
        ("classic", "AT&T's I.B.M. wi-fi a1-b-c3 a.b@c.org", "at&t s ibm wi fi a1-b-c3 a.b@c.org"),
        ("french", "l'avion et chevaux", f"avion {GAP} cheval"),
        ("german", "die Häuser", f"{GAP} haus"),
    ],
)
def test_an_analyzer_splits_and_normalizes(analyzer, text, words):
    assert ANALYZERS[analyzer].words(text) == words.split()


@pytest.mark.parametrize("analyzer", ANALYZERS)
def test_every_analyzer_finds_the_text_that_it_indexed(analyzer):
    text = "Zürich's ΟΔΟΣ Москва 東京 \ud800\x02 graphs"
    assert list(search(indexed([{"a": text}], analyzer), f'"{text}"')) == [0]


def test_the_configuration_gets_defaults_and_clear_errors():
    assert text_config({}) == {
        "fulltext.analyzer": "standard-no-stop-words",
        "fulltext.eventually_consistent": False,
    }
    for config, message in [
        ({"fulltext.analyzer": "klingon"}, "'klingon'. CALL .*listAvailableAnalyzers"),
        ({"fulltext.analyzer": ["english"]}, "no full-text analyzer"),
        ({"fulltext.eventually_consistent": 1}, "true or false"),
        ({"vector.dimensions": 3}, "no setting `vector.dimensions`"),
    ]:
        with pytest.raises(InvalidRequest, match=message):
            text_config(config)
