"""Tests of the simulator's import layers: imports go one way, and no module imports a test."""

import ast
from pathlib import Path
from typing import Final

import pytest

HERE: Final = Path(__file__).parent

ABOVE: Final = {
    "harness": ("clients", "checks", "schedules", "scenarios", "mutants"),
    "clients": ("schedules", "scenarios", "mutants"),
    "checks": ("schedules", "scenarios", "mutants"),
    "schedules": ("scenarios", "mutants"),
    "mutants": ("scenarios",),
    "measurements": ("scenarios", "mutants"),
}
"""The folders that each folder must not import."""


def imports_of(path: Path) -> list[str]:
    nodes = ast.walk(ast.parse(path.read_text(encoding="utf-8")))
    return [
        f"{node.module}.{alias.name}"
        for node in nodes
        if isinstance(node, ast.ImportFrom)
        for alias in node.names
    ]


def files(folder: Path) -> list[Path]:
    return sorted(folder.rglob("*.py"))


@pytest.mark.slow
def test_no_module_imports_a_test_module() -> None:
    """Code that two tests share belongs in a module of its own, for example in ``schedules/``."""
    found = [
        (path.name, one) for path in files(HERE) for one in imports_of(path) if ".test_" in one
    ]
    assert not found


@pytest.mark.parametrize("folder", ABOVE)
def test_no_layer_imports_a_higher_layer(folder: str) -> None:
    above = tuple(f"tests.simulation.{one}." for one in ABOVE[folder])
    found = [
        (path.name, one)
        for path in files(HERE / folder)
        for one in imports_of(path)
        if one.startswith(above)
    ]
    assert not found
