"""``python -m tests.oracle.regressions``: compare with the previous release and with Neo4j."""

import argparse
import random
import re
import sys
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ProcessPoolExecutor
from functools import partial
from itertools import chain, islice
from multiprocessing import get_context
from pathlib import Path

from benchmarks.neo4j_server import LTS, Neo4jMissing, class_path_of
from tests.oracle import small_reads
from tests.oracle.cases import Case
from tests.oracle.corpora import corpora_for, sample
from tests.oracle.recording import CACHE
from tests.oracle.regressions import (
    column_calls,
    contexts,
    copied_values,
    corrections,
    exports,
    intended_breaks,
    interleavings,
    operations,
    overwrites,
    repeated_keys,
    role_scripts,
    trials,
)
from tests.oracle.regressions.workloads import workloads
from tests.previous_release import PREVIOUS_REPORTS, CommitMissing


def main(arguments: list[str] | None = None) -> int:
    options = _parser().parse_args(arguments)
    if lacking := intended_breaks.unannounced():
        for entry in lacking:
            print(f"The changelog's current section lacks `{entry.name}`, for: {entry.subject}")
        return 1
    subject = options.subject

    def drawn(name: str, corpus: Callable[[random.Random], Iterable], count: int | None) -> list:
        generated = islice(corpus(random.Random(f"{name} {options.seed}")), count)
        return [item for item in generated if re.search(options.only, f"{name}: {item.topic}")]

    def oracle_cases(chance: random.Random) -> Iterator[Case]:
        plain = [*chain(*sample(corpora_for(LTS), options.seed, options.count).values())]
        return chain(plain, contexts.nested(chance, plain))

    cases = [
        *drawn("oracle", oracle_cases, None),
        *drawn("overwrites", overwrites.cases, options.overwrites),
        *drawn("merges", repeated_keys.cases, options.merges),
        *drawn("copies", copied_values.cases, options.copies),
        *drawn("columns", column_calls.cases, options.columns),
        *drawn("compiled", small_reads.cases, options.compiled),
    ]
    schedules = drawn("schedules", interleavings.schedules, options.schedules)
    measured = drawn("workloads", workloads, options.workloads)
    examine = partial(trials.examine, subject, options.cache, options.samples)
    class_path_of(LTS, with_apoc=True)  # one download for all processes
    # Schedules mostly wait, and workloads count CPU time, so both can run beside the cases.
    with ProcessPoolExecutor(3, get_context("spawn")) as pool:
        beside = pool.submit(examine, schedules=schedules), pool.submit(examine, workloads=measured)
        trials.ask_neo4j(options.cache, cases)
        second_half = pool.submit(examine, cases=cases[1::2])
        findings = examine(cases=cases[::2])
        findings.update(second_half.result())
        if subject is None and re.search(options.only, "operations: "):
            findings.update(operations.examine())
        if subject is None and re.search(options.only, "corrections: "):
            findings.update(corrections.examine(options.cache, options.samples))
        if subject is None and re.search(options.only, "exports: "):
            findings.update(exports.examine(options.seed))
        if subject is None and re.search(options.only, "roles: "):
            scripts = islice(role_scripts.scripts(random.Random(options.seed)), options.roles)
            findings.update(role_scripts.examine([*scripts]))
        for examined in beside:
            findings.update(examined.result())
    print(
        f"compared {subject or 'the working tree'} with {PREVIOUS_REPORTS} and Neo4j {LTS}:"
        f" seed {options.seed}, {len(cases):,} cases, {len(schedules):,} schedules,"
        f" {len(measured):,} workloads",
        *findings.lines(),
        sep="\n",
    )
    return 1 if findings.confirmed else 0


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="python -m tests.oracle.regressions",
        description=__doc__,
        formatter_class=argparse.ArgumentDefaultsHelpFormatter,
    )
    option = parser.add_argument
    option("--seed", type=int, default=0, help="decides the statements and schedules")
    option("--subject", metavar="COMMIT", help="check this, not the working tree")
    option("--count", type=int, default=400, help="distinct texts from the oracle's corpora")
    option("--overwrites", type=int, default=800, help="statements with several write clauses")
    option("--merges", type=int, default=100, help="statements that merge repeated keys")
    option("--copies", type=int, default=60, help="loaders that copy a value of each row's call")
    option("--compiled", type=int, default=40, help="small reads, repeated until they are compiled")
    option("--columns", type=int, default=72, help="calls of built-in names over hundreds of rows")
    option("--schedules", type=int, default=150, help="schedules of two or three clients")
    option("--workloads", type=int, default=108, help="statements and batches, half of them large")
    option("--roles", type=int, default=50, help="role scripts whose effect is compared")
    option("--only", default="", metavar="REGEX", help="select by topic, as in 'schedules: scan'")
    option("--cache", type=Path, default=CACHE, help="folder of Neo4j's answers")
    option("--samples", type=int, default=1, help="suspects confirmed and shown for each kind")
    return parser


if __name__ == "__main__":
    sys.stdout.reconfigure(errors="backslashreplace")
    try:
        sys.exit(main())
    except (Neo4jMissing, CommitMissing) as error:
        sys.exit(str(error))
