"""``apoc.load``: streams JSON from the files and URLs that ``LOAD CSV`` may read."""

import re
from collections.abc import AsyncGenerator
from contextlib import aclosing
from functools import partial
from itertools import batched
from typing import Final
from urllib.parse import quote

from cluster_core.cypher.errors import CypherError, argument_error
from cluster_core.cypher.procedures.apoc.json_slices import SlicedParser
from cluster_core.cypher.procedures.apoc.json_stream import JsonSplitter, Piece
from cluster_core.cypher.procedures.arguments import flag_option, present
from cluster_core.cypher.procedures.signatures import Invocation, Pages, built_in
from cluster_core.cypher.semantics.sizes import bounded, weight
from cluster_core.cypher.values import Datum, Kind
from cluster_core.errors import TooLarge
from cluster_core.files.errors import Unreadable
from cluster_core.files.locations import name_of

__all__ = ["TABLE"]

_SCHEME: Final = re.compile(r"\s*[A-Za-z][\w+.-]*:")
_STEPS_MAX: Final = 32
_PAGE_VALUES: Final = 1_000
_STEP: Final = re.compile(
    r"""(?P<deep>\.\.|\.?)
    (?: (?P<all>\*|\[\*\]) | \[(?P<index>-?\d{1,18})\]
      | \[(?P<quote>['"])(?P<quoted>[^'"]*)(?P=quote)\] | (?P<name>[^.\[\]()*]+) )""",
    re.VERBOSE,
)


def _steps_of(path: str) -> list[re.Match[str]]:
    """Parse a JSONPath of keys, indexes, wildcards and deep scans."""
    steps: list[re.Match[str]] = []
    position = int(path.startswith("$"))
    while position < len(path):
        if (step := _STEP.match(path, position)) is None or len(steps) == _STEPS_MAX:
            raise argument_error(
                f"a JSON path may have up to {_STEPS_MAX} steps like .key, ['key'], [0], [*] and "
                f"..key, but not `{path[position : position + 20]}`: filter with WHERE instead"
            )
        steps.append(step)
        position = step.end()
    return steps


def _children(value: Datum) -> list[Datum]:
    return list(value.values()) if type(value) is dict else value if type(value) is list else []


async def _selected(call: Invocation, document: Datum, steps: list[re.Match[str]]) -> Datum:
    """Return the list of matches, or the only one if the path has no wildcard or deep scan."""
    found = [document]
    for step in steps:
        parents, found = found, []
        key = step["name"] or step["quoted"]
        for parent in parents:  # a deep scan visits the appended values too
            children = _children(parent)
            await call.spend(1 + len(children) // 16)
            if step["deep"] == "..":
                call.keep(8 * len(children))
                parents += children
            if step["all"]:
                found += children
            elif step["index"] and type(parent) is list:
                index = int(step["index"])
                found += [parent[index]] if -len(parent) <= index < len(parent) else []
            elif type(parent) is dict and key in parent:
                found.append(parent[key])
    is_definite = not any(step["all"] or step["deep"] == ".." for step in steps)
    return found if not is_definite else found[0] if found else None


async def _parsed(parser: SlicedParser, piece: Piece) -> Datum:
    try:
        return await parser.parse(piece.text)
    except CypherError as error:
        cause = error.detail.removeprefix("this string is ")
        raise Unreadable(f"in or after line {piece.line}: {cause}") from None


async def _values_in(
    call: Invocation, parser: SlicedParser, piece: Piece, steps: list[re.Match[str]]
) -> list[Datum]:
    """An array that starts with an object stands for its items."""
    value = await _parsed(parser, piece)
    value = await _selected(call, value, steps) if steps else value
    is_of_maps = type(value) is list and (not value or type(value[0]) is dict)
    values: list[Datum] = value[1:] if piece.is_run else value if is_of_maps else [value]
    if steps or not parser.is_whole(piece.text):
        for item in values:  # The document may exceed the limit of a value; a row may not.
            await call.spend(weight(item) // 64)
    return values


async def _values(call: Invocation, url: str, path: str) -> AsyncGenerator[list[Datum]]:
    """Yield lists of values, for each chunk of the file."""
    steps = _steps_of(path)
    splitter, parser = JsonSplitter(cuts_arrays=not steps), SlicedParser(call)
    async with aclosing(call.store.read_text(url)) as chunks:
        async for chunk in chunks:
            await call.spend(len(chunk) // 16)
            values: list[Datum] = []
            failure = None
            try:
                for piece in splitter.feed(chunk):
                    values += await _values_in(call, parser, piece, steps)
            except (Unreadable, TooLarge) as error:  # the documents before it count
                failure = error
            for page in batched(values, _PAGE_VALUES, strict=False):
                yield list(page)
            parser.release()
            if failure is not None:
                raise failure
    yield bounded(await _parsed(parser, splitter.rest()))


def _as_map(value: Datum) -> Datum:
    return value if type(value) is dict else {"result": value} if type(value) is list else {}


def _with_advice(error: TooLarge, url: str, *, has_path: bool) -> TooLarge:
    """Replace the advice on statements by advice on files. Other limits keep their message."""
    if (name := error.extra.get("name")) is None:
        return error
    select = "" if has_path else "select its array with a path such as '$.items[*]', "
    detail = (
        f"cannot load {name_of(url)}: a JSON document does not fit: {select}save the items as "
        "JSON Lines, which are streamed, or use `kotoba import`"
    )
    return TooLarge.beyond(name, error.extra["limit"], detail)


async def _load(as_maps: bool, call: Invocation, url: Datum, path: Datum, config: Datum) -> Pages:
    if not _SCHEME.match(present(url, "url")):
        url = f"file:///{quote(url, errors='replace')}"
    try:
        async with aclosing(_values(call, url, path or "")) as pages:
            async for values in pages:
                yield [[_as_map(value) if as_maps else value] for value in values]
    except TooLarge as error:
        raise _with_advice(error, url, has_path=bool(path)) from None
    except Unreadable as error:
        if flag_option(config, "failOnError", True):
            message = f"cannot load {name_of(url)}: {error}"
            raise CypherError("ExternalResourceFailed", "UnreadableFile", message) from None


TABLE: Final = tuple(
    built_in(
        f"apoc.load.{name}",
        {"url": Kind.STRING, "path": Kind.STRING, "config": Kind.MAP},
        {"value": kind},
        partial(_load, kind is Kind.MAP),
        f"Streams the {values} of a JSON file or URL.",
        *("", {}),
        reads_files=True,
    )
    for name, kind, values in (("json", Kind.MAP, "objects"), ("jsonArray", Kind.ANY, "values"))
)
