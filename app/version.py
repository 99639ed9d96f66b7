"""Which version and which build this is."""

from __future__ import annotations

from importlib.metadata import PackageNotFoundError, version
from importlib.util import find_spec
from typing import Literal

__all__ = ["build_kind", "package_version"]


def package_version() -> str:
    """The version of this package, also where it runs from a source tree."""
    try:
        return version("kotoba-db-cluster")
    except PackageNotFoundError:
        return "0.1.0"


def build_kind() -> Literal["compiled", "interpreted"]:
    """Whether there is the library in which mypyc has put the code of the busiest modules."""
    return "compiled" if find_spec("cluster_core.compiled__mypyc") else "interpreted"
