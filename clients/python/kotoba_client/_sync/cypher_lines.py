# Written by `make clients` from _async/cypher_lines.py; do not edit.

"""Reader of a Cypher result in NDJSON: the columns, a line for each row, and the summary."""

from collections.abc import Generator
from typing import Any, Final

import httpx
import msgspec

from kotoba_client.errors import Truncated, Unreachable, error_of_answer

__all__ = ["collected", "cypher_lines"]

_DECODER: Final = msgspec.json.Decoder()


def cypher_lines(response: httpx.Response) -> Generator[Any]:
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


def collected(response: httpx.Response, bytes_max: int) -> httpx.Response:
    """Read an unread response, and return the plain JSON response or the error that it stands for.

    A broken stream raises a TransportError, so every failure is retried as that of a plain request.
    Raises Truncated beyond ``bytes_max``, before any row is decoded.
    """
    body = bytearray()
    try:
        for data in response.iter_bytes():
            body += data
            if len(body) > bytes_max:
                raise Truncated("result_bytes_max")
    finally:
        response.close()
    rows_begin, rows_end = body.find(b"\n"), body.rfind(b"\n", 0, -1)
    summary = body[rows_end + 1 :]
    last = _DECODER.decode(summary) if summary[:1] == b"{" and summary[-1:] == b"\n" else {}
    if problem := last.get("error"):
        return httpx.Response(problem["status"], json=problem)
    if "statistics" not in last:
        raise httpx.ReadError("the response ended before the last row")
    body[rows_end:] = b"]," + summary[1:]
    body[rows_begin - 1 : min(rows_begin + 1, rows_end)] = b',"rows":['
    headers = {name: value for name, value in response.headers.items() if "kotoba" in name}
    body = body.replace(b"\n", b",", body.count(b"\n") - 1)
    return httpx.Response(response.status_code, headers=headers, content=bytes(body))
