"""Errors that end a command with one line on stderr."""

from __future__ import annotations

__all__ = ["CommandFailed", "Misused"]


class CommandFailed(Exception):
    """Ends a command with one line on stderr; exit code 2: asked for wrongly, 1: it failed."""

    def __init__(self, message: str, *, exit_code: int = 1) -> None:
        super().__init__(message)
        self.exit_code = exit_code


class Misused(CommandFailed):
    """This is not how the command is used: an example of it goes along."""

    def __init__(self, message: str) -> None:
        super().__init__(message, exit_code=2)
