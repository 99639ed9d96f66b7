"""An incremental XML parser that expands no entities and opens no other file."""

from collections.abc import Iterator
from typing import IO, Final, NoReturn
from xml.parsers import expat

from cluster_core.files.errors import Unreadable
from cluster_core.files.lines import ROW_BYTES_MAX
from cluster_core.files.unpacking import READ_ERRORS

__all__ = ["local_name", "new_parser", "parsed_pieces"]

_PIECE_BYTES: Final = 64 << 10
_INVALID_TOKEN: Final = expat.errors.codes[expat.errors.XML_ERROR_INVALID_TOKEN]


def new_parser() -> expat.XMLParserType:
    """Return a parser whose handlers get names with their prefixes, as in the file."""
    parser = expat.ParserCreate()
    parser.buffer_text = True
    parser.specified_attributes = True
    parser.EntityDeclHandler = _refuse_entity
    parser.SkippedEntityHandler = _refuse_entity
    return parser


def _refuse_entity(name: str, *_details: object) -> NoReturn:
    raise Unreadable(f"it uses the XML entity {name[:80]!r}; entities are not expanded")


def local_name(name: str) -> str:
    return name.rpartition(":")[2]


def parsed_pieces(parser: expat.XMLParserType, stream: IO[bytes]) -> Iterator[None]:
    """Feed ``stream`` to ``parser``, and yield after each piece. Raises Unreadable."""
    try:
        piece, fed = stream.read(_PIECE_BYTES).lstrip(), 0
        while True:
            parser.Parse(piece, not piece)
            fed += len(piece)
            if fed - parser.CurrentByteIndex > ROW_BYTES_MAX and piece:
                line = parser.CurrentLineNumber
                raise Unreadable(f"line {line}: a tag is longer than {ROW_BYTES_MAX >> 20} MiB")
            yield
            if not piece:
                return
            piece = stream.read(_PIECE_BYTES)
    except expat.ExpatError as error:
        why = "the file ends too early" if not piece else expat.ErrorString(error.code)
        if error.code == _INVALID_TOKEN and not piece[parser.ErrorByteIndex - fed :][:2].isascii():
            why += '; if it is not UTF-8, begin it like <?xml version="1.0" encoding="cp1252"?>'
        raise Unreadable(
            f"line {error.lineno}, column {error.offset + 1}: invalid XML: {why}"
        ) from None
    except (*READ_ERRORS, LookupError, ValueError) as error:  # The last two: an unknown encoding.
        raise Unreadable(f"cannot read on after line {parser.CurrentLineNumber}: {error}") from None
