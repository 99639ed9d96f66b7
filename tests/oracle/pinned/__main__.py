"""``python -m tests.oracle.pinned``: judge the results of loaders and migrations, and pin them.

It runs the cases of the record on the working tree and the previous release, and lists where they
differ.
"""

import argparse
import re
import sys
from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from pathlib import Path

from benchmarks.neo4j_server import Neo4jMissing
from tests.oracle.pinned import record
from tests.oracle.pinned.corpus import cases_of, texts_of
from tests.oracle.pinned.record import PINNED, RECORD, Entry
from tests.oracle.pinned.rules import BROKEN, UNCHANGED, by_statement, verdicts_of
from tests.oracle.pinned.sampling import with_pinned, with_references
from tests.oracle.recording import CACHE
from tests.previous_release import CommitMissing


def main(arguments: list[str] | None = None) -> int:
    parser = _parser()
    options = parser.parse_args(arguments)
    if options.write and (options.only or options.subject):
        parser.error("--write pins all results of the working tree")
    if options.seed is None:
        entries = [entry for entry in record.read() if _is_chosen(entry.case, options.only)]
    else:
        cases = cases_of(options.seed, options.count)
        entries = with_references([c for c in cases if _is_chosen(c, options.only)], options.cache)
    entries = with_pinned(entries, options.subject)
    found = defaultdict(list)
    for entry, verdict in verdicts_of(entries):
        found[verdict].append(entry)
    print(f"{len(by_statement(entries)):,} statements, {len(entries):,} cases")
    for verdict, judged in sorted(found.items()):
        print(f"{verdict}: {len(judged):,}")
        is_shown = verdict.startswith(BROKEN) or (options.list and verdict != UNCHANGED)
        for entry in judged[: options.samples] if is_shown else ():
            print(*_described(entry), sep="\n")
    if any(verdict.startswith(BROKEN) for verdict in found):
        return 1
    if options.write:
        record.write(entries)
    return 0


def _is_chosen(case, pattern: str) -> bool:
    return re.search(pattern, f"{case.topic}: {texts_of(case)}") is not None


def _described(entry: Entry) -> Iterator[str]:
    """Show what is not common to all results."""
    yield f"  {entry.case.topic}: {texts_of(entry.case)}"
    results = [result for runs in entry.runs.values() for result in runs]
    common = set.intersection(*({*_lines(result)} for result in results))
    for server, runs in entry.runs.items():
        (usual, count), *_ = Counter(runs).most_common()
        own = " ".join(line for line in _lines(usual) if line not in common)
        name = "the subject" if server == PINNED else server
        yield f"    {name}, in {count} of {len(runs)} runs: {own[:400]}"


def _lines(result: Sequence[Sequence[str]]) -> list[str]:
    return [line for aspect in result for line in aspect]


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="python -m tests.oracle.pinned", description=__doc__)
    option = parser.add_argument
    option("--seed", type=int, help="generate new cases, and ask Neo4j about them")
    option("--count", type=int, default=3200, help="statements for --seed (default: %(default)s)")
    option("--only", default="", metavar="REGEX", help="select cases by their topic or text")
    option("--subject", metavar="COMMIT", help="judge this commit, not the working tree")
    option("--list", action="store_true", help="also show the changes that keep the rules")
    option("--samples", type=int, default=3, help="cases shown of each kind (default: %(default)s)")
    option("--write", action="store_true", help=f"replace {RECORD.name}, if no rule is broken")
    option("--cache", type=Path, default=CACHE, help="folder of Neo4j's answers")
    return parser


if __name__ == "__main__":
    try:
        sys.exit(main())
    except (Neo4jMissing, CommitMissing) as error:
        sys.exit(str(error))
