"""The compiled build: what can be known of it without a compiler, and that it is what runs."""

from __future__ import annotations

from importlib import import_module
from pathlib import Path

import pytest

from app.version import build_kind
from compiling.build import ROOT, CannotCompile, build, listed, obstacles


@pytest.mark.parametrize("file", listed())
def test_what_is_listed_can_be_compiled_and_is_what_the_version_says(file: str) -> None:
    assert not list(obstacles((ROOT / file).read_text())), "take it out of compiling/modules.txt"
    module = import_module(file.removesuffix(".py").replace("/", "."))
    assert str(module.__file__).endswith(".so") == (build_kind() == "compiled")


def test_classes_that_would_lose_their_checks_are_obstacles() -> None:
    source = "class A(msgspec.Struct): ...\nclass B(A, tag=1): ...\nclass C(Exception): ..."
    assert list(obstacles(source)) == ["A", "B"]


def test_no_extension_shadows_a_source() -> None:
    assert not [*ROOT.glob("app/**/*.so"), *ROOT.glob("cluster_core/**/*.so")]


def test_nothing_is_compiled_into_a_checkout(tmp_path: Path) -> None:
    (tmp_path / "pyproject.toml").touch()
    with pytest.raises(CannotCompile, match="has sources"):
        build(tmp_path)


def test_pip_compiles_with_the_version_that_is_tested() -> None:
    pins = (ROOT / "constraints.txt").read_text().splitlines()
    (mypy,) = (pin for pin in pins if pin.startswith("mypy=="))
    assert f'"{mypy}"' in (ROOT / "compiling/hatch_build.py").read_text()
