"""Errors that end a command with one line on stderr."""

import sys

__all__ = ["CommandFailed", "Misused", "warn"]


class CommandFailed(Exception):
    """Ends a command with one line on stderr. Exit code 2 is a usage error, 1 a failure."""

    def __init__(self, message: str, *, exit_code: int = 1, code: str = "") -> None:
        super().__init__(message)
        self.exit_code = exit_code
        self.code = code
        """The code of the server's error, if that is the cause."""


class Misused(CommandFailed):
    """A usage error, which is reported with an example of the command."""

    def __init__(self, message: str) -> None:
        super().__init__(message, exit_code=2)


def warn(message: str) -> None:
    """Print a warning to stderr, where it disturbs neither ``--json`` nor the exit code."""
    print(f"warning: {message}", file=sys.stderr)
