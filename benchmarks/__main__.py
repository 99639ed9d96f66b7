"""``python -m benchmarks NAME``: runs one benchmark of the catalog."""

import sys
from collections.abc import Iterator, Sequence
from typing import Final

from benchmarks.catalog import BENCHMARKS, SUBJECTS
from benchmarks.harness.command import say, start

_PROGRAM: Final = "python -m benchmarks"
_DEFAULT: Final = "point-operations"


def main(arguments: Sequence[str]) -> None:
    if arguments and arguments[0] in ("-h", "--help"):
        print(*_help(), sep="\n")
        return
    if not arguments or arguments[0].startswith("-"):
        arguments = [_DEFAULT, *arguments]
    name, *options = arguments
    if name not in BENCHMARKS:
        say(f"There is no benchmark {name!r}. `{_PROGRAM} --help` lists them.")
        sys.exit(2)
    start(BENCHMARKS[name].load(), options, f"{_PROGRAM} {name}")


def _help() -> Iterator[str]:
    yield f"Usage: {_PROGRAM} [NAME] [OPTIONS]\n"
    yield f"NAME --help lists a benchmark's options. The default is {_DEFAULT}."
    width = max(map(len, BENCHMARKS))
    for subject, benchmarks in SUBJECTS.items():
        yield f"\n{subject}:"
        for benchmark in benchmarks:
            yield f"  {benchmark.name:{width}}  {benchmark.question}"


if __name__ == "__main__":
    main(sys.argv[1:])
