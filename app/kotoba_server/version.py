"""The version of the installed package."""

from __future__ import annotations

from importlib.metadata import PackageNotFoundError, version

__all__ = ["package_version"]


def package_version() -> str:
    """Return the package version, also when running from a source tree."""
    try:
        return version("kotoba-db-cluster")
    except PackageNotFoundError:
        return "0.1.0"
