"""What works on Windows: commands that talk to a server, but no server and no graph's folder."""

from importlib.util import find_spec

__all__ = ["is_posix", "needs_posix"]


def is_posix() -> bool:
    """Return False on Windows. This asks for a module, which a test can hide."""
    return find_spec("resource") is not None


def needs_posix(subject: str) -> str:
    """Return the message for something that cannot work on Windows."""
    return f"{subject} needs Linux or macOS; on Windows, use WSL 2 or a container"
