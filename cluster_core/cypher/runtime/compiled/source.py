"""Source of a generated function: single assignments, with dead code elimination.

A line consists of a literal template and of names that are numbered here. Labels, keys and values
of a statement are passed as globals, so its text never becomes source.

>>> source = Source()
>>> unused = source.assign("len({})", source.constant("a label"), is_pure=True)
>>> print(source.text(source.assign("[{}]", source.constant("a value"))))
async def read(reader):
    v3 = [c2]
    return v3
"""

from collections.abc import Awaitable, Callable
from itertools import count
from typing import Any, Final, LiteralString, NamedTuple, NewType

__all__ = ["Name", "Source", "Unsupported"]

Name = NewType("Name", str)

_LINES_MAX: Final = 500
"""Bounds the time of a compilation, which does not yield."""


class Unsupported(Exception):
    """The plan has something that the generator does not know."""


class _Line(NamedTuple):
    target: Name
    template: str
    inputs: tuple[Name, ...]
    is_pure: bool


class Source:
    def __init__(self) -> None:
        self._lines: list[_Line] = []
        self._constants: dict[str, Any] = {}
        self._numbers = count()

    def constant(self, value: object) -> Name:
        name = Name(f"c{next(self._numbers)}")
        self._constants[name] = value
        return name

    def assign(self, template: LiteralString, *inputs: Name, is_pure: bool = False) -> Name:
        """Add a line, and return its variable. A pure line is left out unless that is read."""
        if len(self._lines) >= _LINES_MAX:
            raise Unsupported
        target = Name(f"v{next(self._numbers)}")
        self._lines.append(_Line(target, template, inputs, is_pure))
        return target

    def call(self, function: Callable[..., object], *arguments: Name) -> Name:
        template = "{}(" + ", ".join(["{}"] * len(arguments)) + ")"
        return self.assign(template, self.constant(function), *arguments)

    def list_of(self, items: list[Name]) -> Name:
        return self.assign("[" + ", ".join(["{}"] * len(items)) + "]", *items, is_pure=True)

    def text(self, result: Name) -> str:
        live, lines = {result}, [f"return {result}"]
        for target, template, inputs, is_pure in reversed(self._lines):
            if target in live or not is_pure:
                live.update(inputs)
                lines.append(f"{target} = {template.format(*inputs)}")
        return "\n    ".join(["async def read(reader):", *reversed(lines)])

    def function(self, result: Name) -> Callable[..., Awaitable[Any]]:
        defined: dict[str, Callable[..., Awaitable[Any]]] = {}
        exec(compile(self.text(result), "<compiled read>", "exec"), self._constants, defined)
        return defined["read"]
