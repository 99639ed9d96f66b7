"""Passwords in the Cypher shell: changing one at a hidden prompt, and keeping them out of sight."""

import re
import sys
from typing import Final

from kotoba_client import Client, InvalidRequest, KotobaError, PasswordChangeRequired, Unauthorized
from kotoba_client.error_positions import PASSWORD_CLAUSES
from kotoba_server.command_errors import CommandFailed, Misused
from kotoba_server.connection.credentials import ask_password, credentials, use_credentials
from kotoba_server.connection.single_request import command_failure

__all__ = ["change_password", "may_hold_password", "sign_in"]

_TRIES_MAX: Final = 3
_HINT: Final = "run ALTER CURRENT USER SET PASSWORD FROM $old TO $new instead"
_SENSITIVE: Final = re.compile(rf"{PASSWORD_CLAUSES}|:\s*params?\s+\S", re.IGNORECASE)


def may_hold_password(text: str) -> bool:
    """Return whether Cypher or a shell command may contain a password.

    It errs on the safe side: a mistyped statement does not parse, and any parameter may be used as
    a password later.
    """
    return _SENSITIVE.search(text) is not None


def sign_in(server: Client) -> None:
    """Check a user's password, and have it changed if that is required. Raises CommandFailed."""
    if "user" not in credentials():
        return
    try:
        server.request("GET", "/v1/status")
    except PasswordChangeRequired:
        print("The password must be changed.", file=sys.stderr)
        change_password(server)
    except Unauthorized as error:
        raise command_failure(error) from None
    except KotobaError:
        pass  # The prompt also opens while the server is down. A statement reports that.


def change_password(server: Client) -> None:
    """Ask for a new password until the server accepts one. Raises CommandFailed."""
    if "user" not in credentials():
        raise Misused("--change-password needs --user")
    for _ in range(_TRIES_MAX):
        password = ask_password("New password: ", _HINT)
        if password != ask_password("New password again: ", _HINT):
            print("kotoba: the passwords differ", file=sys.stderr)
            continue
        try:
            server.change_password(password)
        except InvalidRequest as error:
            print(f"kotoba: {''.join(filter(str.isprintable, str(error)))}", file=sys.stderr)
        except KotobaError as error:
            raise command_failure(error) from None
        else:
            use_credentials({**credentials(), "password": password})
            print("The password is changed.", file=sys.stderr)
            return
    raise CommandFailed("the password is unchanged")
