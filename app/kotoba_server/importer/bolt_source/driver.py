"""The import of Neo4j's driver, an optional dependency."""

import sys
from importlib import import_module
from typing import Final

from kotoba_server.command_errors import CommandFailed

__all__ = ["import_driver", "unusable_driver"]

_UNNEEDED: Final = ("numpy", "pandas", "pyarrow")
"""The driver imports these if it can, to convert their types. That takes 0.5 s and 100 MB."""


def import_driver() -> None:
    """Import the driver ahead of the modules that use it. Raises CommandFailed if it is missing."""
    hidden = [name for name in _UNNEEDED if name not in sys.modules]
    sys.modules.update(dict.fromkeys(hidden))  # type: ignore[arg-type]
    try:
        import_module("neo4j")
        import_module("neo4j.vector")  # new in version 6
    except ImportError:
        raise unusable_driver() from None
    finally:
        for name in hidden:
            del sys.modules[name]


def unusable_driver() -> CommandFailed:
    """Return the error for a driver that is missing, or of an unsupported version."""
    why = "--from needs Neo4j's driver, version 6.1 or later"
    return CommandFailed(f"{why}: pip install 'kotoba-db-cluster[neo4j]'", exit_code=2)
