"""Reader of a Cypher result in NDJSON: the columns, a line for each row, and the summary."""

from collections.abc import AsyncGenerator
from io import BytesIO
from typing import Any, Final

import httpx
import msgspec

from kotoba_client.cypher import Table
from kotoba_client.errors import Truncated, Unreachable, error_of_answer

__all__ = ["collected", "cypher_lines", "table_of"]

_DECODER: Final = msgspec.json.Decoder()
_OF_TRANSFER: Final = ("content-encoding", "transfer-encoding")


async def cypher_lines(response: httpx.Response) -> AsyncGenerator[Any]:
    """Yield the decoded lines of an unread response, and close it. Only rows are lists.

    Raises the error that the last line reports, Truncated if it says that rows are missing, and
    Unreachable if there is no summary.
    """
    pending, is_complete = bytearray(), False
    try:
        async for data in response.aiter_bytes():
            whole, newline, partial = data.rpartition(b"\n")
            if not newline:
                pending += partial
                continue
            lines, pending = _DECODER.decode_lines(pending + whole), bytearray(partial)
            for line in lines:
                if type(line) is dict:
                    if problem := line.get("error"):
                        raise error_of_answer(problem["status"], msgspec.json.encode(problem))
                    _require_whole(line)
                    is_complete = "statistics" in line
                yield line
        if not is_complete:
            raise httpx.ReadError("the response ended before the last row")
    except httpx.TransportError as error:
        raise Unreachable(str(response.url.copy_with(raw_path=b"")), error) from error
    finally:
        await response.aclose()


async def collected(response: httpx.Response, bytes_max: int) -> httpx.Response:
    """Read an unread response. Return it with its content, or else the error that ends it.

    A broken stream raises a TransportError, so every failure is retried as that of a plain request.
    A stream raises Truncated beyond ``bytes_max``. The server limits any other response, which may
    be that of a committed write.
    """
    try:
        if "content-length" in response.headers:
            await response.aread()
        else:
            response = await _read_within(response, bytes_max)
    except BaseException:
        await response.aclose()
        raise
    body = response.content
    line = body[body.rfind(b"\n", 0, -1) + 1 :]
    is_whole_line = line[-1:] == b"\n" or response.headers.get("content-type") == "application/json"
    last = _DECODER.decode(line) if line[:1] == b"{" and is_whole_line else {}
    if problem := last.get("error"):
        return httpx.Response(problem["status"], json=problem)
    if "statistics" not in last:
        raise httpx.ReadError("the response ended before the last row")
    return response


async def _read_within(response: httpx.Response, bytes_max: int) -> httpx.Response:
    body = BytesIO()
    async for data in response.aiter_bytes():
        body.write(data)
        if body.tell() > bytes_max:
            raise Truncated("result_bytes_max")
    headers = {name: value for name, value in response.headers.items() if name not in _OF_TRANSFER}
    return httpx.Response(response.status_code, headers=headers, content=body.getvalue())


def table_of(content: bytes) -> Table:
    """Decode the content of a :func:`collected` response. Raises Truncated."""
    lines = _DECODER.decode_lines(content)
    _require_whole(summary := lines[-1])
    return msgspec.convert({"rows": lines[1:-1], **lines[0], **summary}, Table)


def _require_whole(summary: dict[str, Any]) -> None:
    """A server of 0.9.0 omits rows of a retried write, and of a large result in a transaction."""
    if summary.get("truncated"):
        raise Truncated(summary["bound"])
