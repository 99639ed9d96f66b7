"""Runs the examples of Neo4j's Cypher manual: ``make manual MANUAL=<folder> [ONLY=<pattern>]``.

The examples of a page run in order on one new server, as the manual's own tests run them. An
example passes if it gives the printed rows, runs where none are printed, or fails where the manual
says that it must. A refusal of the whole feature does not count as such a failure.

The exit code is 1 if an example fails for a reason that the documentation does not list.
"""

import argparse
import asyncio
import re
import sys
from collections import Counter
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from cluster_core.cluster import KotobaCluster
from cluster_core.common.config import ClusterConfig, ImportConfig
from cluster_core.errors import KotobaError
from tests.cypher_manual.answers import difference
from tests.cypher_manual.known_failures import subject_of
from tests.cypher_manual.pages import CYPHER_MAP, Example, examples_in, pages_in

__all__ = ["main"]

_LEFT_OUT: Final = {
    "not tested by the manual": None,
    "reads from another host": re.compile(r"FROM\s+.(https?|ftp|s3|gs|azb)://"),
    "several databases": re.compile(r"\bUSE\b|\bgraph\.\w+\(|\bDATABASES?\b"),
}
_UNLISTED: Final = "not a listed difference"
_STATEMENT_END: Final = re.compile(r";[ \t]*(?://.*)?$", re.MULTILINE)


def _reason_to_leave_out(example: Example) -> str | None:
    for reason, pattern in _LEFT_OUT.items():
        if "test-skip" in example.roles if pattern is None else pattern.search(example.text):
            return reason
    return None


def _write_files(example: Example, folder: Path) -> None:
    for name, text in example.files.items():
        (folder / Path(name).name).write_text(text)


async def _failure(server: KotobaCluster, example: Example) -> str | None:
    must_fail = "test-fail" in example.roles
    parameters = dict(example.parameters)
    try:
        if literal := parameters.pop(CYPHER_MAP, None):
            parameters |= (await server.execute_cypher(f"RETURN {literal}")).rows[0][0]
        for statement in filter(str.strip, _STATEMENT_END.split(example.text)):
            result = await server.execute_cypher(statement, parameters)
    except KotobaError as error:
        return None if must_fail and "not supported" not in str(error) else f"refused: {error}"
    return "accepted, but must fail" if must_fail else difference(example, result)


async def _run_page(name: str, examples: list[Example], counts: Counter[tuple[str, str]]) -> None:
    area = name.partition("/")[0]
    with TemporaryDirectory() as folder:
        config = ClusterConfig(partition_count=2, imports=ImportConfig(folder=folder))
        server = KotobaCluster("node1", config)
        await server.start("node1:1")
        await server.ready()
        for example in examples:
            if reason := _reason_to_leave_out(example):
                counts[reason, "left out"] += 1
                continue
            _write_files(example, Path(folder))
            failure = await _failure(server, example)
            if "test-setup" not in example.roles or failure:
                counts[area, "failed" if failure else "passed"] += 1
            if failure:
                subject = subject_of(name, example.text, failure) or _UNLISTED
                counts[subject, "reason"] += 1
                print(f"{name}:{example.line}: {subject}\n  {' '.join(example.text.split())[:300]}")
                print(f"  {failure[:400]}")
        await server.stop()


def _report(counts: Counter[tuple[str, str]]) -> str:
    areas = sorted({area for area, outcome in counts if outcome in ("passed", "failed")})
    rows = [(it, counts[it, "passed"] + counts[it, "failed"], counts[it, "passed"]) for it in areas]
    rows.append(("**all**", sum(it[1] for it in rows), sum(it[2] for it in rows)))
    lines = ["| area | examples | pass |", "| --- | ---: | ---: |"]
    lines += [f"| {area} | {count} | {good} |" for area, count, good in rows]
    subjects = sorted(subject for subject, outcome in counts if outcome == "reason")
    lines += [f"failed, {subject}: {counts[subject, 'reason']}" for subject in subjects]
    return "\n".join(lines + [f"left out, {it}: {counts[it, 'left out']}" for it in _LEFT_OUT])


def main(arguments: list[str]) -> int:
    parser = argparse.ArgumentParser("python -m tests.cypher_manual", description=__doc__)
    parser.add_argument("folder", type=Path, help="a checkout of neo4j/docs-cypher")
    parser.add_argument("only", nargs="?", default="", help="like clauses/set, or 'patterns|case'")
    asked = parser.parse_args(arguments)
    pages = {name: it for name, it in pages_in(asked.folder).items() if re.search(asked.only, name)}
    if not pages:
        parser.error(f"there is no such page in {asked.folder}")
    counts: Counter[tuple[str, str]] = Counter()
    for name, page in pages.items():
        if examples := examples_in(page.read_text()):
            asyncio.run(_run_page(name, examples, counts))
    print(_report(counts))
    return 1 if counts[_UNLISTED, "reason"] else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
