"""Tests that each text kernel gives exactly the row-wise result or declines, within its bounds."""

import subprocess
import sys
from random import Random

import numpy as np
import pytest

from cluster_core.cypher.runtime.context import BatchTooLong
from cluster_core.cypher.runtime.expressions import kernels
from cluster_core.cypher.runtime.expressions.kernels import patterns, strings, text_slices, texts
from cluster_core.cypher.runtime.vectors import (
    Objects,
    Repeated,
    Scalar,
    Strings,
    TextBuffer,
    Texts,
    arrow,
    concatenated,
)
from cluster_core.graph.model.values import INT_MAX, INT_MIN
from tests.cluster_core.cypher.kernel_checks import context, integers, is_computed
from tests.cluster_core.cypher.regex.test_regex import CASES

ROWS = 40
PIECES = [
    *"aabAB  ,\0\n\t\x1c\x85\xa0\u180e\u200b\u3000éßİıΣσǅŉﬃ😀\uffff",
    "aa",
    "ab",
    "ΑΣ",
    "\r\n",
]
NUMBERS = [
    *("0", "-0", "007", "-12", "+3", " 4 ", "0x1f", "1_0", "", "-", "٣", "NaN", "nan", "inf"),
    *("1.", ".5", "-0.0", "0.1", "2.5", "1e3", "9007199254740993", "0.3000000000000000166533453"),
    *("9" * 18, str(INT_MAX), str(INT_MIN), "12\n"),
]
PARTS = ["", "a", "aa", "ab", "aba", " ", ", ", "\0", "é", "😀", "a" * 17]
COUNTS = [0, 1, 3, 100, INT_MAX]
BINARY = ["=", "<>", "<", "<=", ">", ">=", "STARTS WITH", "ENDS WITH", "CONTAINS", "+", "||"]
CONSTANTS = {
    **{name: [[]] for name in texts.TABLE},
    **{name: [[part] for part in PARTS] for name in BINARY},
    **{name: [[], [""], ["a "], ["é😀\0"]] for name in ("btrim", "ltrim", "rtrim")},
    **{name: [[count] for count in COUNTS] for name in ("left", "right")},
    "substring": [[begin, *rest] for begin in COUNTS for rest in ([], [0], [2], [INT_MAX])],
    "replace": [[old, new] for old in PARTS[1:] for new in ("", "a", "éé")],
    "split": [[part] for part in PARTS[1:]],
    "IN": [[PARTS], [["é"]]],
    "=~": [["(?i).*ab.*"], ["a|b*"], [""], [r"(?s)^.\s.*$"]],
}


@pytest.fixture(autouse=True)
def short_slices(monkeypatch):
    arrow.library()
    monkeypatch.setattr(arrow, "ROWS_MIN", 4)
    monkeypatch.setattr(text_slices, "_ENCODED_AT_A_TIME", 7)
    monkeypatch.setattr(text_slices, "_ROW_BYTES", text_slices.SLICE_BYTES // 16)


def random_texts(random):
    pieces, has_nulls = random.choice([PIECES, PIECES, PIECES[:7]]), random.random() < 0.6
    values = ["".join(random.choices(pieces, k=random.randrange(7))) for _ in range(ROWS)]
    return [None if has_nulls and random.random() < 0.2 else it for it in values]


def forms_of(values, random):
    """The same strings in each kind of vector. One buffer has entries that no row uses."""
    order = np.array(random.sample(range(len(values)), len(values)))
    shuffled, places = [values[it] for it in order], order.argsort()
    mask = Objects(values).nulls() if None in values else None
    buffer = TextBuffer.of(["unused", *(it or "" for it in shuffled), "ü"])
    return [
        Objects(values),
        Strings.of(values),
        Repeated(Objects(shuffled), places),
        Texts(buffer, places + 1, mask),
    ]


def constants(values, rows=ROWS):
    return [Scalar(value, rows) for value in values]


@pytest.mark.parametrize("name", texts.TABLE)
async def test_a_kernel_agrees_with_its_function(name):
    random = Random(name)
    for given in CONSTANTS[name] * (1 + 6 // len(CONSTANTS[name])):
        for vector in forms_of(random_texts(random), random):
            assert await is_computed(texts.TABLE, name, vector, *constants(given))
            if name in strings.TABLE:
                await is_computed(strings.TABLE, name, vector, *constants(given))


@pytest.mark.parametrize("name", BINARY)
async def test_both_operands_may_vary(name):
    random = Random(name)
    for _ in range(4):
        values = random_texts(random)
        others = [random.choice([it, it and it[:2], it and it[1:], "a", None]) for it in values]
        rights = forms_of(others, random)
        for left in [*forms_of(values, random), Scalar("a b", ROWS)]:
            assert await is_computed(texts.TABLE, name, left, random.choice(rights))
    if name in strings.TABLE:
        assert await is_computed(strings.TABLE, name, Scalar("ab", ROWS), Strings.of(values))


async def test_numbers_are_written_and_read_exactly():
    random = Random(0)
    numbers = integers([0, -1, None, INT_MAX, INT_MIN, 1234])
    assert await is_computed(texts.TABLE, "tostring", numbers)
    words = Objects(["a", None, "é", "", "1", "b"])
    for operands in [(numbers, words), (words, numbers), (words, Scalar(-7, 6))]:
        assert await is_computed(texts.TABLE, "+", *operands)
    decimals = [f"{random.randrange(10**20)}.{random.randrange(10**25)}" for _ in range(200)]
    assert await is_computed(texts.TABLE, "tofloat", Objects([*decimals, "1e400", "-Infinity"]))
    for name in ("tointeger", "tofloat"):
        for vector in forms_of([*NUMBERS, None], random):
            assert await is_computed(texts.TABLE, name, vector)


async def test_regular_expressions_are_javas():
    computed = 0
    for pattern, matching, others in CASES:
        values = Objects([*matching, *others, "", None, "\n", "ab"])
        computed += await is_computed(texts.TABLE, "=~", values, Scalar(pattern, len(values)))
    assert computed > len(CASES) // 2


async def test_replacing_and_splitting_by_a_regular_expression_is_javas():
    random, computed = Random(0), 0
    searches = ["a+", "(a)|(b)", "a*", "^a", r"\Aa", r"a\z", r"\ba", "(?<x>.)a", r"\s+", "(?i)ab?"]
    cases = [
        *((it, random_texts(random)) for it in searches),
        *((it[0], it[1] + it[2]) for it in CASES),
    ]
    for pattern, given in cases:
        values = Objects([*given, "".join(filter(None, given)), "", None, "ab"])
        await is_computed(patterns.TABLE, "apoc.text.split", values, Scalar(pattern, len(values)))
        for replacement in ("", "<$0>", r"\\1\$", "$1é$2", "${x}"):
            others = constants([pattern, replacement], len(values))
            computed += await is_computed(patterns.TABLE, "apoc.text.replace", values, *others)
    assert computed > len(cases)
    values = Objects([",", "", ",a,,b,,", None, "a"])
    assert await is_computed(patterns.TABLE, "apoc.text.split", values, Scalar("(,)", 5))


@pytest.mark.parametrize(
    ("name", "value", "given"),
    [
        ("tolower", 1, []),
        ("tolower", "\ud800", []),
        ("tolower", "a" * (text_slices.TEXT_BYTES_MAX + 1), []),
        ("tostring", 1.5, []),
        ("tointeger", "9" * 19, []),
        ("tointeger", "1e400", []),
        ("=", "a", [1]),
        ("+", "a", [1.5]),
        ("+", "a", [True]),
        ("+", "a", ["\ud800"]),
        ("||", "a", [1]),
        ("CONTAINS", "a", ["\ud800"]),
        ("IN", "a", [["b", None]]),
        ("IN", "a", [[]]),
        ("left", "a", [-1]),
        ("left", "a", [None]),
        ("btrim", "a", ["a" * 65]),
        ("split", "a", [""]),
        ("split", "a", [["a"]]),
        ("replace", "a", ["", "b"]),
        ("replace", "a", ["a", "b" * 100]),
        ("=~", "a", ["("]),
        ("=~", "a", [r"\ba"]),
        ("=~", "a", ["[ab]{900}"]),
    ],
    ids=lambda it: ascii(it)[:12],
)
async def test_a_kernel_declines_what_arrow_does_otherwise(name, value, given):
    vector = Objects(["1", "2", "3", value])
    assert not await is_computed(texts.TABLE, name, vector, *constants(given, 4))


async def test_rows_may_all_be_null_or_empty():
    for values in ([None] * 5, [""] * 5):
        for name, cases in CONSTANTS.items():
            assert await is_computed(texts.TABLE, name, Strings.of(values), *constants(cases[0], 5))


def test_a_text_vector_keeps_its_values_when_taken_and_joined():
    random = Random(0)
    values, others = random_texts(random), [None, "é", "", "z"]
    vector = forms_of(values, random)[3]
    for count in (0, 1, 5, 200):
        rows = random.choices(range(ROWS), k=count)
        taken = vector.take(np.array(rows, np.int64))
        expected = [values[row] for row in rows]
        assert taken.values() == expected
        whole = concatenated([taken, Scalar(None, 1), forms_of(others, random)[3], taken])
        assert (type(whole), whole.values()) == (Texts, [*expected, None, *others, *expected])
    assert len(vector.take(np.array([3, 3])).buffer) == 1


async def test_arrow_gets_short_slices_whose_output_is_counted_first(monkeypatch):
    monkeypatch.setattr(text_slices, "_ROW_BYTES", 16)
    run, call, calls, made = context(), arrow.call, [], []

    def checked(name, array, *others, **options):
        counted = run.passing_bytes - sum(made)
        result = call(name, array, *others, **options)
        calls.append(array.nbytes)
        made.append(result.nbytes)
        assert result.nbytes <= counted
        return result

    inputs = Texts(TextBuffer.of([" " * 1_000] * 450), np.arange(450))
    monkeypatch.setattr(arrow, "call", checked)
    lists = await kernels.applied(run, kernels.named("split"), [inputs, Scalar(" ", 450)])
    assert lists.sizes.tolist() == [1_001] * 450
    assert len(calls) > 1
    assert max(calls) <= text_slices.SLICE_BYTES
    assert run.passing_bytes >= lists.items.buffer.size_bytes


async def test_a_kernel_gives_way_when_memory_is_scarce():
    run, upper = context(cypher_memory_bytes_max=1 << 20), kernels.named("toupper")
    values = [f"{number:900}" for number in range(2_000)]
    with pytest.raises(BatchTooLong):
        await kernels.applied(run, upper, [Objects(values)])
    assert await kernels.applied(run, upper, [Objects(values[:1_000])]) is None
    assert run.passing_bytes == 0
    assert run.peak_bytes <= 1 << 19


@pytest.mark.slow
def test_arrow_is_imported_on_demand_in_a_thread_and_without_pandas():
    program = """if True:
        import asyncio, sys, threading
        from cluster_core.cypher.runtime.expressions import kernels
        from cluster_core.cypher.runtime.vectors import Objects, Scalar
        from tests.cluster_core.cypher.kernel_checks import context

        def audit(event, arguments):
            if event == "import" and arguments[0].split(".")[0] in ("pyarrow", "pandas"):
                imports.add((arguments[0].split(".")[0], threading.current_thread().name))

        async def main():
            for rows in (100, 300):
                assert "pyarrow" not in sys.modules
                operands = [Objects(["é b"] * rows), Scalar(" ", rows)]
                for name in ("split", "+", "=", "=~"):
                    result = await kernels.applied(context(), kernels.named(name), operands)
                    assert result is None or result.values()

        imports = set()
        sys.addaudithook(audit)
        asyncio.run(main())
        assert imports == {("pyarrow", "asyncio_0")}, imports
    """
    subprocess.run([sys.executable, "-c", program], check=True)
