"""Password hashing with scrypt (RFC 7914). A hash takes about 0.2 s, so call it in a thread."""

import hashlib
from typing import Annotated, Final

import msgspec
from msgspec import Meta

from cluster_core.errors import InvalidRequest

__all__ = [
    "PASSWORD_LENGTH_MAX",
    "PASSWORD_LENGTH_MIN",
    "SALT_BYTES",
    "USER_NAME_PATTERN",
    "FirstUser",
    "PasswordHash",
    "hash_password",
    "require_valid_password",
]

USER_NAME_PATTERN: Final = r"^[A-Za-z0-9._@+-]{1,64}\Z"
"""HTTP Basic forbids a colon, and ``KOTOBA_AUTH`` a slash."""
PASSWORD_LENGTH_MIN: Final = 8
PASSWORD_LENGTH_MAX: Final = 256
SALT_BYTES: Final = 16


class PasswordHash(msgspec.Struct, array_like=True, frozen=True):
    """scrypt with N = 2 ** ``cost``, r = 8 and p = 5. Its ``repr`` hides the contents."""

    cost: Annotated[int, Meta(ge=1, le=15)]
    salt: Annotated[bytes, Meta(min_length=SALT_BYTES, max_length=SALT_BYTES)]
    digest: Annotated[bytes, Meta(min_length=32, max_length=32)]

    def __repr__(self) -> str:
        return "PasswordHash(…)"


class FirstUser(msgspec.Struct, array_like=True, frozen=True):
    """The administrator with which a cluster is founded."""

    name: Annotated[str, Meta(pattern=USER_NAME_PATTERN)]
    password: PasswordHash


def hash_password(password: str, salt: bytes, cost: int) -> PasswordHash:
    encoded = password.encode(errors="surrogatepass")
    digest = hashlib.scrypt(encoded, salt=salt, n=1 << cost, r=8, p=5, maxmem=64 << 20, dklen=32)
    return PasswordHash(cost, salt, digest)


def require_valid_password(password: str) -> None:
    """Raise InvalidRequest, which never quotes the password, if it is too short or too long."""
    if not PASSWORD_LENGTH_MIN <= len(password) <= PASSWORD_LENGTH_MAX:
        raise InvalidRequest(
            f"A password must be at least {PASSWORD_LENGTH_MIN} characters, "
            f"and at most {PASSWORD_LENGTH_MAX}"
        )
