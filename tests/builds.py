"""A plugin of pytest, for the run over the compiled build.

Compiled code calls its functions and methods directly and has its constants built in: a patch of
them is accepted, and changes nothing. A test that went on would prove nothing, or wait for ever. So
it is skipped at that patch, and runs over the interpreted build alone; as is one that is marked
``interpreted``, since it gives compiled code a stand-in for a class.
"""

from __future__ import annotations

import os
import pkgutil
import sys
from collections.abc import Iterator
from types import ModuleType
from typing import Any

import pytest

from app.version import build_kind

__all__ = ["require_patchable"]


def pytest_report_header() -> str:
    return f"build: {build_kind()}"


def pytest_configure() -> None:
    if os.environ.get("COMPILED") == "1" and build_kind() != "compiled":
        raise pytest.UsageError("COMPILED=1, but the sources were imported")


def pytest_runtest_setup(item: pytest.Item) -> None:
    if item.get_closest_marker("interpreted") and build_kind() == "compiled":
        pytest.skip("is for the interpreted build")


@pytest.fixture(scope="session", autouse=True)
def _no_patches_in_vain() -> Iterator[None]:
    unchecked = pytest.MonkeyPatch.setattr

    def checked(self: pytest.MonkeyPatch, target: Any, *rest: Any, **named: Any) -> None:
        if isinstance(target, str):
            owner, _, name = target.rpartition(".")
            require_patchable(pkgutil.resolve_name(owner), name)
        else:
            require_patchable(target, rest[0])
        unchecked(self, target, *rest, **named)

    with pytest.MonkeyPatch.context() as patch:
        if build_kind() == "compiled":
            patch.setattr(pytest.MonkeyPatch, "setattr", checked)
        yield


def require_patchable(owner: object, name: str) -> None:
    """Skip the test where compiled code would not notice another ``owner.name``."""
    value = getattr(owner, name, None)
    if isinstance(owner, ModuleType) and callable(value) and not _is_compiled(value):
        return  # what was imported from interpreted code is looked up at each call
    if _is_compiled(owner):
        pytest.skip(f"patches {name}, which is compiled")


def _is_compiled(thing: object) -> bool:
    home = thing.__name__ if isinstance(thing, ModuleType) else getattr(thing, "__module__", "")
    file = getattr(sys.modules.get(home), "__file__", None) or ""
    return file.endswith(".so") and home.startswith(("app.", "cluster_core."))
