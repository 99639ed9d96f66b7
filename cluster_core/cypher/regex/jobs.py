"""Jobs: the uses of a regular expression on one text, by the rules of Java.

A job is plain data and builds its whole result, so the worker process can take over all the work.
"""

from collections.abc import Callable, Hashable
from typing import Any, NamedTuple, TypeAlias

from cluster_core.common.config import LimitConfig
from cluster_core.cypher.regex.programs import Program, program_of
from cluster_core.cypher.semantics.sizes import (
    INNER_BYTES,
    ITEM_BYTES,
    bounded,
    limiting_values,
    require_room,
)

__all__ = ["Job", "JobTask", "Template", "groups", "match", "replace", "split"]

Template: TypeAlias = tuple[str | int, ...]
"""The literal parts of a replacement, and the numbers of the groups that it names."""


class Job(NamedTuple):
    operation: Callable[..., Any]
    """A function of this module."""
    pattern: str
    text: str
    arguments: tuple[Hashable, ...] = ()

    def program(self) -> Program:
        program = program_of(self.pattern, searching=self.operation is not match)
        assert not isinstance(program, str)
        return program

    def run(self, program: Program, end_s: float) -> Any:
        """Raises TooLarge for a large result, or TimeoutError at the thread time ``end_s``."""
        return self.operation(program, self.text, end_s, *self.arguments)


class JobTask(NamedTuple):
    """A job as the task of a worker process, with the limits on its result."""

    job: Job
    limits: LimitConfig

    def prepare(self) -> Callable[[float], object]:
        program = self.job.program()

        def run(end_s: float) -> object:
            with limiting_values(self.limits):
                return self.job.run(program, end_s)

        return run


def match(program: Program, text: str, end_s: float) -> bool:
    return program.matches(text, end_s)


def replace(program: Program, text: str, end_s: float, template: Template | None) -> str | None:
    """An invalid replacement has no ``template``. The result is None if a match needs it."""
    parts, position, size = [], 0, 0
    for start, end, found in program.find_all(text, end_s):
        if template is None:
            return None
        parts.append(text[position:start])
        size, position = size + start - position, end
        for item in template:
            if part := item if isinstance(item, str) else found[item]:
                parts.append(part)
                require_room(size := size + len(part))
    return bounded("".join([*parts, text[position:]]))


def split(program: Program, text: str, end_s: float, limit: int) -> list[str]:
    """With a ``limit`` of 0, trailing empty strings are dropped."""
    parts: list[str] = []
    position = 0
    for start, end, _ in program.find_all(text, end_s):
        if len(parts) + 1 == limit:
            break
        if end:
            parts.append(text[position:start])
            if start > position:
                require_room(ITEM_BYTES * len(parts))
            position = end
    parts.append(text[position:])
    while position and not limit and parts and not parts[-1]:
        parts.pop()
    return bounded(parts)


def groups(program: Program, text: str, end_s: float) -> list[list[str | None]]:
    matches = []
    size, match_bytes = 0, INNER_BYTES + ITEM_BYTES * (2 + program.groups)
    for _, _, found in program.find_all(text, end_s):
        require_room(size := size + match_bytes + sum(map(len, filter(None, found))))
        matches.append(found)
    return bounded(matches)
