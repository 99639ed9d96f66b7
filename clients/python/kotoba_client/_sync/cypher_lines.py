# Written by `make clients` from _async/cypher_lines.py; do not edit.

"""Reader of a Cypher result in NDJSON: the columns, a line for each row, and the summary."""

from __future__ import annotations

from collections.abc import Generator
from typing import Any, Final

import httpx
import msgspec

from kotoba_client.errors import Unreachable, error_of_answer

__all__ = ["cypher_lines"]

_DECODER: Final = msgspec.json.Decoder()


def cypher_lines(response: httpx.Response) -> Generator[Any, None]:
    """Yield the decoded lines of an unread response, and close it. Only rows are lists.

    Raises the error that the last line reports, and Unreachable if the summary is missing.
    """
    pending, is_complete = bytearray(), False
    try:
        for data in response.iter_bytes():
            whole, newline, partial = data.rpartition(b"\n")
            if not newline:
                pending += partial
                continue
            lines, pending = _DECODER.decode_lines(pending + whole), bytearray(partial)
            for line in lines:
                if type(line) is dict:
                    if problem := line.get("error"):
                        raise error_of_answer(problem["status"], msgspec.json.encode(problem))
                    is_complete = "statistics" in line
                yield line
        if not is_complete:
            raise httpx.ReadError("the response ended before the last row")
    except httpx.TransportError as error:
        raise Unreachable(str(response.url.copy_with(raw_path=b"")), error) from error
    finally:
        response.close()
