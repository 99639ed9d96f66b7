"""Prints the lower bounds of ``pyproject.toml`` as pip's constraints, for ``make test-lowest``.

Arguments name extras. Where an extra has a higher bound for a library, that one counts.
"""

import sys
import tomllib
from collections.abc import Iterable
from pathlib import Path
from typing import Final

from packaging.requirements import Requirement
from packaging.version import Version

PYPROJECT: Final = Path(__file__).parents[1] / "pyproject.toml"


def requirements(extras: Iterable[str] = ()) -> list[str]:
    project = tomllib.loads(PYPROJECT.read_text())["project"]
    optional = project["optional-dependencies"]
    return [*project["dependencies"], *(line for extra in extras for line in optional[extra])]


def lowest(lines: Iterable[str]) -> dict[str, Version]:
    versions: dict[str, Version] = {}
    for requirement in map(Requirement, lines):
        (bound,) = (Version(it.version) for it in requirement.specifier if it.operator == ">=")
        versions[requirement.name] = max(bound, versions.get(requirement.name, bound))
    return versions


if __name__ == "__main__":
    for name, version in lowest(requirements(sys.argv[1:])).items():
        print(f"{name}=={version}")
