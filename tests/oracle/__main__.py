"""``python -m tests.oracle``: send the same statements to Neo4j and to Kotoba, and compare."""

import argparse
import logging
import sys
from contextlib import closing
from pathlib import Path

from benchmarks.neo4j_server import LTS, Neo4jMissing
from tests.oracle.cases import Case
from tests.oracle.corpora import CORPORA, corpora_for, sample, texts_of
from tests.oracle.recording import CACHE, Recording
from tests.oracle.report import Report
from tests.oracle.runs import compare, kotoba_url, record


def main(arguments: list[str] | None = None) -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.oracle", description=__doc__)
    option = parser.add_argument
    option("--seed", type=int, default=0)
    option("--count", type=int, default=2000, help="distinct texts (default: %(default)s)")
    option("--corpus", nargs="+", choices=CORPORA, help="default: all that the version knows")
    option("--only", default="", metavar="TEXT", help="run only the drawn cases that contain this")
    option("--neo4j", default=LTS, metavar="VERSION", help="default: %(default)s")
    option("--cache", type=Path, default=CACHE, help="folder of Neo4j's answers")
    option("--samples", type=int, default=2, help="statements shown for each kind of difference")
    option("--compiled", action="store_true", help="compile reads from their first run")
    options = parser.parse_args(arguments)

    cases = []
    names = options.corpus or corpora_for(options.neo4j)
    for name, drawn in sample(names, options.seed, options.count).items():
        chosen = [case for case in drawn if any(options.only in s.text for s in case.statements)]
        print(f"{name}: {_size(chosen)}", flush=True)
        cases += chosen
    if not cases:
        parser.error("these options select no case")
    with closing(Recording(options.cache, options.neo4j)) as recording:
        record(cases, recording)
        with kotoba_url(compiles=options.compiled) as url:
            report = Report(compare(cases, recording, url))
    print(f"compared: {_size(cases)}", *report.lines(options.samples), sep="\n")
    return 1 if report.unlisted else 0


def _size(cases: list[Case]) -> str:
    statements = sum(len(case.statements) for case in cases)
    return f"{len(texts_of(cases)):,} distinct texts in {statements:,} statements"


if __name__ == "__main__":
    logging.getLogger("neo4j").setLevel(logging.CRITICAL)
    sys.stdout.reconfigure(errors="backslashreplace")
    try:
        sys.exit(main())
    except Neo4jMissing as error:
        sys.exit(str(error))
