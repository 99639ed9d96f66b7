"""Optional dependencies, which are imported on first use."""

from importlib import import_module
from typing import Any

__all__ = ["require"]


def require(module: str, extra: str) -> Any:
    """Import ``module``, or raise ModuleNotFoundError with the command that installs it."""
    try:
        return import_module(module)
    except ModuleNotFoundError as error:
        if error.name != module:
            raise
        raise ModuleNotFoundError(
            f"this call needs {module}: run `pip install {module}`, "
            f"or install kotoba-client with its [{extra}] extra",
            name=module,
        ) from None
