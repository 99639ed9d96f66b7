"""The read statements of LDBC SNB Interactive on its sample data, with three replicas.

The data, statements and parameters come from the folder ``cypher`` of a checkout of
``ldbc/ldbc_snb_interactive_v1_impls``, whose scripts also name each file's labels and headers.
"""

import json
import re
import statistics
import tempfile
import time
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Annotated, Final

import typer

from benchmarks.harness.command import say
from benchmarks.harness.cypher.kotoba import Kotoba

_SOURCE: Final = re.compile(r'--(nodes|relationships)=(\S+)="/import/([\w/]+)\$')
_LOWERCASE_LABEL: Final = re.compile(
    r"(?<=\|)(?:city|country|continent)$|(?<=\d\|)(?:company|university)(?=\|)", re.MULTILINE
)
_PARAMETER: Final = re.compile(r'(?P<value>\d+|"[^"]*") AS (?P<name>\w+)|:param (\w+): (\d+)')


def _import_options(ldbc: Path, folder: Path) -> Iterator[str]:
    """Write the data with headers for the import into ``folder``, and yield the options."""
    headers = dict(it.split() for it in (ldbc / "scripts/headers.txt").read_text().splitlines())
    for kind, labels, name in _SOURCE.findall((ldbc / "scripts/import-to-neo4j.sh").read_text()):
        rows = (ldbc / f"test-data/vanilla/{name}_0_0.csv").read_text().partition("\n")[2]
        header = headers[name]
        if ":LABEL" in header:
            rows = _LOWERCASE_LABEL.sub(lambda it: it[0].capitalize(), rows)
        if kind == "nodes":  # the id is both the node's name and an integer property
            header = header.replace("id:ID", "id:LONG|:ID")
            rows = re.sub(r"(?m)^\d+\|", r"\g<0>\g<0>", rows)
        (file := folder / f"{Path(name).name}.csv").write_text(f"{header}\n{rows}")
        yield from ("--nodes" if kind == "nodes" else "--edges", f"{labels}={file}")


def _declare_indexes(ldbc: Path, database: Kotoba) -> None:
    script = (ldbc / "scripts/indices.cypher").read_text()
    for label in re.findall(r"CONSTRAINT ON \(n:(\w+)\)", script):
        database.constrain(label)
    for label, key in re.findall(r"INDEX ON :(\w+)\((\w+)\)", script):
        database.execute(f"CREATE INDEX FOR (n:{label}) ON (n.{key})", {})
    database.execute("CALL db.awaitIndexes()", {})


def _statements(ldbc: Path) -> Iterator[tuple[str, str, dict[str, object]]]:
    """Yield each statement's name and text, and the parameters that its comment suggests."""
    for kind, count in (("complex", 14), ("short", 7)):
        for number in range(1, count + 1):
            text = (ldbc / f"queries/interactive-{kind}-{number}.cypher").read_text()
            found = _PARAMETER.findall(text.partition("*/")[0])
            parameters = {it[1] or it[2]: json.loads(it[0] or it[3]) for it in found}
            yield f"I{kind[0].upper()}{number}", text, parameters


def main(
    ldbc: Annotated[Path, typer.Argument(exists=True, help="The checkout's folder cypher.")],
    *,
    runs: Annotated[int, typer.Option(min=1, help="After the first, for each statement.")] = 10,
) -> None:
    """Time the 21 read statements of LDBC SNB Interactive in a local cluster."""
    with (
        tempfile.TemporaryDirectory(prefix="kotoba-bench-") as temporary,
        closing(Kotoba(Path(temporary), 3, None)) as database,
    ):
        database.bulk_load(["--delimiter", "|", *_import_options(ldbc, Path(temporary))])
        say("building the indexes")
        _declare_indexes(ldbc, database)
        database.restart()
        print("| statement | rows | first run, ms | median, ms |\n| --- | ---: | ---: | ---: |")
        for name, text, parameters in _statements(ldbc):
            times_ms = []
            for _ in range(1 + runs):
                began = time.perf_counter()
                rows = database.execute(text, parameters)
                times_ms.append((time.perf_counter() - began) * 1_000)
            median = statistics.median(times_ms[1:])
            print(f"| {name} | {len(rows)} | {times_ms[0]:.0f} | {median:.1f} |", flush=True)
