"""The options that override what the importer detects in a text file."""

from __future__ import annotations

from dataclasses import dataclass, fields

__all__ = ["ReadOptions"]


@dataclass(frozen=True, slots=True, kw_only=True)
class ReadOptions:
    """None means that the setting is detected."""

    encoding: str | None = None
    quote: str | None = None
    """Like ``comment``, a character, or "" for none."""
    comment: str | None = None
    skip_lines: int | None = None
    skip_footer: int | None = None
    trim: bool | None = None
    multiline: bool | None = None
    backslash_escapes: bool | None = None
    ignore_empty_strings: bool | None = None
    ignore_extra_columns: bool = False
    nulls: tuple[str, ...] = ()
    decimal: str | None = None
    date_format: str | None = None
    infer_types: bool = False
    id_type: str | None = None

    def given(self) -> dict[str, object]:
        """Return the options that differ from their defaults."""
        values = ((one, getattr(self, one.name)) for one in fields(self))
        return {one.name: value for one, value in values if value != one.default}
