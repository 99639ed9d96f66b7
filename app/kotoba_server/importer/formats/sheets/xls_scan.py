"""A scan of xls files for the cells that calamine misreads: errors, and some dates.

An xls file is a compound file ([MS-CFB]), a small file system. Its stream ``Workbook`` is a
sequence of BIFF records ([MS-XLS]): the workbook's globals, and then each sheet.
"""

import struct
from collections.abc import Iterator, Sequence
from typing import Final

from kotoba_server.importer.formats.sheets.dates import DateStyles
from kotoba_server.importer.formats.sheets.scan import Scan

__all__ = ["scan_xls"]

_SECTOR_MAX: Final = 0xFFFF_FFFA
_MINI_SECTOR_BYTES: Final = 64
_ENTRY: Final = struct.Struct("<64s52xII4x")
"""A directory entry: name, first sector and size."""

_FORMULA, _EOF, _DATE_1904, _SHEET, _MUL_RK, _XF = 0x06, 0x0A, 0x22, 0x85, 0xBD, 0xE0
_NUMBER, _BOOL_ERR, _RK, _FORMAT, _BOF = 0x203, 0x205, 0x27E, 0x41E, 0x809
_BIFF8: Final = b"\x00\x06"
_ERRORS: Final = {
    0x00: "#NULL!",
    0x07: "#DIV/0!",
    0x0F: "#VALUE!",
    0x17: "#REF!",
    0x1D: "#NAME?",
    0x24: "#NUM!",
    0x2A: "#N/A",
}


def scan_xls(content: bytes, name: str, number: int) -> Scan | None:
    """Scan the sheet at position ``number``. Return None if the file's structure is irregular."""
    try:
        stream = _workbook_stream(content)
        offsets, styles = _globals(stream)
        sheet = Scan(name)
        for kind, data in _records(stream, offsets[number]):
            for row, column, style, value in _cells(kind, data):
                if isinstance(value, str):
                    sheet.correct(row, column, value)
                elif (correction := styles.correction(style, value)) is not None:
                    sheet.correct(row, column, correction)
    except struct.error, LookupError, ValueError:
        return None
    return sheet


# The compound file


def _workbook_stream(content: bytes) -> bytes:
    shift, directory, mini_below, mini_table, more = struct.unpack_from("<30xH16xI4xII4xI", content)
    size = 1 << min(shift, 12)
    sectors = _split(content, size)[1:]
    table_sectors = list(struct.unpack_from("<109I", content, 76))
    while more <= _SECTOR_MAX and len(table_sectors) < len(sectors):
        *listed, more = _integers(sectors[more])
        table_sectors += listed
    table = _integers(b"".join(sectors[n] for n in table_sectors if n < len(sectors)))
    entries = list(_ENTRY.iter_unpack(_chain(sectors, table, directory)))
    streams = {
        name.decode("utf-16-le", "replace").partition("\0")[0].lower(): (first, length)
        for name, first, length in reversed(entries)
    }
    first, length = streams.get("workbook") or streams["book"]
    if length < mini_below:  # Small streams are packed into the stream of the root entry.
        packed = _split(_chain(sectors, table, entries[0][1]), _MINI_SECTOR_BYTES)
        return _chain(packed, _integers(_chain(sectors, table, mini_table)), first)[:length]
    return _chain(sectors, table, first)[:length]


def _split(content: bytes, size: int) -> list[memoryview]:
    view = memoryview(content)
    return [view[start : start + size] for start in range(0, len(content), size)]


def _integers(data: bytes | memoryview) -> tuple[int, ...]:
    return struct.unpack_from(f"<{len(data) // 4}I", data)


def _chain(sectors: Sequence[memoryview], table: Sequence[int], number: int) -> bytes:
    """Join a sector and its successors in an allocation table."""
    chain: list[memoryview] = []
    while number <= _SECTOR_MAX:
        if len(chain) == len(sectors):
            raise ValueError("the chain of sectors is a cycle")
        chain.append(sectors[number])
        number = table[number]
    return b"".join(chain)


# BIFF records


def _records(stream: bytes, offset: int) -> Iterator[tuple[int, bytes]]:
    """Yield the records from a BOF to its EOF, without those of embedded charts."""
    depth = 0
    while offset < len(stream):
        kind, length = struct.unpack_from("<HH", stream, offset)
        depth += (kind == _BOF) - (kind == _EOF)
        if depth < 1:
            return
        if depth == 1:
            yield kind, stream[offset + 4 : offset + 4 + length]
        offset += 4 + length


def _globals(stream: bytes) -> tuple[list[int], DateStyles]:
    """Return the offset of each sheet, and the styles."""
    offsets: list[int] = []
    styles: list[int] = []
    codes: dict[int, str] = {}
    is_1904, is_biff8 = False, stream[4:6] == _BIFF8
    for kind, data in _records(stream, 0):
        if kind == _SHEET:
            offsets += struct.unpack_from("<I", data)
        elif kind == _XF:
            styles += struct.unpack_from("<2xH", data)
        elif kind == _DATE_1904:
            is_1904 = data[0] == 1
        elif kind == _FORMAT:
            encoding = "utf-16-le" if is_biff8 and data[4] & 1 else "latin-1"
            code = data[5 if is_biff8 else 3 :].decode(encoding, "replace")
            codes[int.from_bytes(data[:2], "little")] = code
    return offsets, DateStyles(styles, codes, is_1904=is_1904)


def _cells(kind: int, data: bytes) -> Iterator[tuple[int, int, int, float | str]]:
    """Yield the row, column, style and value of each number or error in a record."""
    if kind in (_RK, _MUL_RK):
        row, first = struct.unpack_from("<HH", data)
        packed = data[4:10] if kind == _RK else data[4:-2]
        for column, (style, number) in enumerate(struct.iter_unpack("<Hi", packed), first):
            yield row, column, style, _rk_value(number)
    elif kind in (_NUMBER, _FORMULA, _BOOL_ERR):
        row, column, style = struct.unpack_from("<HHH", data)
        if kind == _BOOL_ERR:
            if data[7]:
                yield row, column, style, _ERRORS.get(data[6], "")
        elif kind == _NUMBER or data[12:14] != b"\xff\xff":
            yield row, column, style, struct.unpack_from("<d", data, 6)[0]
        elif data[6] == 2:  # The type of a formula's result.
            yield row, column, style, _ERRORS.get(data[8], "")


def _rk_value(number: int) -> float:
    """Decode 30 bits of an integer or of a float, and a flag that divides by 100."""
    value = number >> 2 if number & 2 else struct.unpack("<d", struct.pack("<4xi", number & ~3))[0]
    return float(value / 100 if number & 1 else value)
