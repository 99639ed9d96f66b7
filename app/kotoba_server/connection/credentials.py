"""The process-wide credentials, which are sent with every request: an API key, or a user's."""

import getpass
import warnings
from typing import TypedDict

from kotoba_server.command_errors import CommandFailed

__all__ = ["Credentials", "ask_password", "credentials", "use_credentials"]


class Credentials(TypedDict, total=False):
    """Keyword arguments of the client."""

    api_key: str
    user: str
    password: str


_current: list[Credentials] = [{}]


def use_credentials(given: Credentials) -> None:
    """Set the credentials of all later requests."""
    _current[0] = given


def credentials() -> Credentials:
    """Return the credentials. A missing password is prompted for once, when it is first needed."""
    current = _current[0]
    if "user" in current and "password" not in current:
        hint = "set KOTOBA_PASSWORD, or use --password-file FILE"
        current["password"] = ask_password(f"Password of {current['user']}: ", hint)
    return current


def ask_password(prompt: str, hint: str) -> str:
    """Read a password from the terminal without echo. Raises CommandFailed, with ``hint``."""
    try:
        # Without a terminal, getpass would warn and read standard input, which may be a script.
        with warnings.catch_warnings(action="error", category=getpass.GetPassWarning):
            return getpass.getpass(prompt)
    except getpass.GetPassWarning:
        why = "there is no terminal to ask for a password"
    except EOFError, UnicodeError:
        why = "no password was read"
    raise CommandFailed(f"{why}; {hint}", exit_code=2)
