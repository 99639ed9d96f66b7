"""``UUID`` values."""

from typing import Final
from uuid import UUID

__all__ = ["Uuid"]


class Uuid:
    """A value of the type ``UUID``: ``Uuid(uuid.uuid4())``, or ``Uuid(text)``.

    A bare ``uuid.UUID`` is stored as a string, which never equals a ``Uuid``. Raises ValueError for
    text that is no UUID.
    """

    __slots__ = ("_native",)

    def __init__(self, value: UUID | str) -> None:
        self._native: Final = value if isinstance(value, UUID) else UUID(str(value))

    def to_native(self) -> UUID:
        return self._native

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Uuid) and self._native == other._native

    def __hash__(self) -> int:
        return hash(self._native)

    def __repr__(self) -> str:
        return f"Uuid('{self}')"

    def __str__(self) -> str:
        return str(self._native)
