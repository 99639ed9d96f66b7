"""Mutation test runner: ``python -m tests.simulation.mutants [NAME ...]``.

Tests the named mutants, or all of them, in parallel. ``--list`` prints their rules instead.
"""

import argparse
import os
import sys
from concurrent.futures import ProcessPoolExecutor
from multiprocessing import get_context

from tests.simulation.mutants.catalogue import CATALOGUE, hunt_by_name
from tests.simulation.mutants.hunt import Mutant


def listing(mutants: list[Mutant]) -> str:
    areas: dict[str, list[str]] = {}
    for mutant in mutants:
        areas.setdefault(mutant.area, []).append(f"  {mutant.name}: {mutant.rule}")
    return "\n\n".join("\n".join([area, *lines]) for area, lines in areas.items())


def wanted(names: list[str], *, quick: bool) -> list[Mutant]:
    unknown = sorted(set(names) - {mutant.name for mutant in CATALOGUE})
    if unknown:
        raise SystemExit(f"no such mutant: {', '.join(unknown)}")
    chosen = [one for one in CATALOGUE if not names or one.name in names]
    return [one for one in chosen if one.quick or not quick]


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.simulation.mutants")
    parser.add_argument("names", nargs="*")
    parser.add_argument("--jobs", type=int, default=os.cpu_count() or 1)
    parser.add_argument("--quick", action="store_true", help="only those of about a second")
    parser.add_argument("--list", action="store_true", help="print the rules and run nothing")
    options = parser.parse_args()
    chosen = wanted(options.names, quick=options.quick)
    if options.list:
        print(listing(chosen))
        return 0
    results: list[bool] = []
    with ProcessPoolExecutor(options.jobs, mp_context=get_context("spawn")) as pool:
        for is_detected, report in pool.map(hunt_by_name, [mutant.name for mutant in chosen]):
            results.append(is_detected)
            print(report, flush=True)
    print(f"\n{sum(results)} of {len(results)} mutants are detected")
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
