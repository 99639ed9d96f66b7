# Written by `make clients` from _async/cypher_lines.py; do not edit.

"""Reader of a Cypher result in NDJSON: the columns, a line for each row, and the summary."""

from collections.abc import Generator
from io import BytesIO
from typing import Any, Final
from urllib.parse import urlsplit

import msgspec

from kotoba_client._sync.transport import ReadError, Response, TransportError, with_content
from kotoba_client.cypher import Table
from kotoba_client.errors import Truncated, Unreachable, error_of_answer

__all__ = ["collected", "cypher_lines", "table_of"]

_DECODER: Final = msgspec.json.Decoder()


def cypher_lines(response: Response) -> Generator[Any]:
    """Yield the decoded lines of an unread response, and close it. Only rows are lists.

    Raises the error that the last line reports, Truncated if it says that rows are missing, and
    Unreachable if there is no summary.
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
                    _require_whole(line)
                    is_complete = "statistics" in line
                yield line
        if not is_complete:
            raise ReadError("the response ended before the last row")
    except TransportError as error:
        url = urlsplit(str(response.url))
        raise Unreachable(f"{url.scheme}://{url.netloc}", error) from error
    finally:
        response.close()


def collected(response: Response, bytes_max: int) -> Response:
    """Read an unread response. Return it with its content, or else the error that ends it.

    A broken stream raises a TransportError, so every failure is retried as that of a plain request.
    A stream raises Truncated beyond ``bytes_max``. The server limits any other response, which may
    be that of a committed write.
    """
    try:
        if "content-length" in response.headers:
            response.read()
        else:
            response = _read_within(response, bytes_max)
    except BaseException:
        response.close()
        raise
    body = response.content
    line = body[body.rfind(b"\n", 0, -1) + 1 :]
    is_whole_line = line[-1:] == b"\n" or response.headers.get("content-type") == "application/json"
    last = _DECODER.decode(line) if line[:1] == b"{" and is_whole_line else {}
    if problem := last.get("error"):
        return with_content(response, problem["status"], msgspec.json.encode(problem))
    if "statistics" not in last:
        raise ReadError("the response ended before the last row")
    return response


def _read_within(response: Response, bytes_max: int) -> Response:
    body = BytesIO()
    for data in response.iter_bytes():
        body.write(data)
        if body.tell() > bytes_max:
            raise Truncated("result_bytes_max")
    return with_content(response, response.status_code, body.getvalue())


def table_of(content: bytes) -> Table:
    """Decode the content of a :func:`collected` response. Raises Truncated."""
    lines = _DECODER.decode_lines(content)
    _require_whole(summary := lines[-1])
    return msgspec.convert({"rows": lines[1:-1], **lines[0], **summary}, Table)


def _require_whole(summary: dict[str, Any]) -> None:
    """A server of 0.9.0 omits rows of a retried write, and of a large result in a transaction."""
    if summary.get("truncated"):
        raise Truncated(summary["bound"])
