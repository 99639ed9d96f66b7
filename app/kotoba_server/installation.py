"""Detects an installation that has lost ``kotoba_client``.

The distributions ``kotoba-db-cluster`` and ``kotoba-client`` both own that package's files, so
uninstalling the client also takes them from the server.
"""

from importlib.util import find_spec

__all__ = ["missing_client"]


def missing_client() -> str | None:
    """Return how to repair the installation if it lacks the client. This imports nothing."""
    spec = find_spec("kotoba_client")
    if spec is not None and spec.origin is not None:  # a leftover folder has no origin
        return None
    return (
        "kotoba_client is missing: uninstalling kotoba-client also removes it from "
        "kotoba-db-cluster, so install only one of them. To repair, run "
        "`pip install --force-reinstall --no-deps SOURCE`, where SOURCE is the wheel, folder or "
        "URL from which you installed kotoba-db-cluster"
    )
