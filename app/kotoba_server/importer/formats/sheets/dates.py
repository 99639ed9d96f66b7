"""Dates that xlsx and xls store as serial numbers, where calamine misreads them.

A serial number counts days from the workbook's epoch, 1900 or 1904, and only the cell's number
format makes it a date. calamine takes every number below 1 for a time of day, moves Excel's
29 February 1900 to the 28th, and does not know the built-in date formats of East Asia.
"""

import re
from collections.abc import Mapping, Sequence
from datetime import date, datetime, time, timedelta
from typing import Final, Literal, TypeAlias

__all__ = ["Correction", "DateStyles"]

Correction: TypeAlias = date | str
"""The right value of a cell, or why it has none."""
_Kind: TypeAlias = Literal["date", "time", "datetime", "east asian date"]

_BUILT_IN: Final[dict[int, _Kind]] = {
    **dict.fromkeys((14, 15, 16, 17), "date"),
    **dict.fromkeys((18, 19, 20, 21, 45, 47), "time"),
    22: "datetime",
    **dict.fromkeys((27, 28, 29, 30, 31, 36, 50, 51, 54, 57, 58), "east asian date"),
}
_ELAPSED: Final = re.compile(r"\[(h+|m+|s+)\]")
_DECORATION: Final = re.compile(r'"[^"]*"|[\\_*].|\[[^\]]*\]|(?<=s)\.0+|general')
_LEAP_DAY: Final = 60
_DAY_MILLISECONDS: Final = 86_400_000


class DateStyles:
    """The cell styles of a workbook that show dates or times.

    ``styles`` has the number format of each style, and ``codes`` the formats that are not built in.
    """

    def __init__(self, styles: Sequence[int], codes: Mapping[int, str], *, is_1904: bool) -> None:
        kinds = _BUILT_IN | {number: _kind_of(code) for number, code in codes.items()}
        self._kinds = {style: kinds.get(number) for style, number in enumerate(styles)}
        self._is_1904 = is_1904

    def correction(self, style: int, serial: float) -> Correction | None:
        """Return None if calamine reads this number rightly."""
        kind = self._kinds.get(style)
        if kind is None:
            return None
        if kind == "time":
            return "the time is negative; format it as a duration, [h]:mm" if serial < 0 else None
        if not self._is_1904:
            if _LEAP_DAY <= serial < _LEAP_DAY + 1:
                return "29 February 1900 exists only in Excel"
            if 0 <= serial < 1:
                return None if kind == "datetime" else "0 January 1900 is not a date"
        return self._date(serial) if serial < 1 or kind == "east asian date" else None

    def _date(self, serial: float) -> Correction:
        if self._is_1904:
            epoch = datetime(1904, 1, 1)
        else:  # Excel has no negative dates. LibreOffice and openpyxl count back from this one.
            epoch = datetime(1899, 12, 31 if 0 < serial < _LEAP_DAY else 30)
        try:
            moment = epoch + timedelta(milliseconds=round(serial * _DAY_MILLISECONDS))
        except OverflowError, ValueError:
            return f"day {serial:g} is not in the years 1 to 9999"
        return moment.date() if moment.time() == time() else moment


def _kind_of(code: str) -> _Kind | None:
    letters = _DECORATION.sub("", code.lower()).partition(";")[0]
    if _ELAPSED.search(code.lower()) or re.search("[0#?@]", letters):
        return None
    if re.search("[hs]", letters):
        return "datetime" if re.search("[dy]", letters) else "time"
    return "date" if re.search("[dmy]", letters) else None
