"""Registers the procedures that TCK scenarios declare. Each returns rows from a table."""

import re
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from cluster_core.cypher.procedures import Procedure, register, unregister
from cluster_core.cypher.values import Kind
from tests.tck.notation import read
from tests.tck.scenarios import Step

__all__ = ["declared"]


@contextmanager
def declared(step: Step) -> Iterator[None]:
    signature = re.search(r"([\w.]+)\((.*)\) :: \((.*)\)", step.text)
    assert signature is not None, step.text
    name, takes, gives = signature[1], _fields(signature[2]), _fields(signature[3])
    rows = [list(map(read, row)) for row in step.table[1:]]

    async def body(_store: object, *arguments: Any) -> list[list[Any]]:
        return [row[len(takes) :] for row in rows if tuple(row[: len(takes)]) == arguments]

    register(Procedure(name, takes, gives, body))
    try:
        yield
    finally:
        unregister(name)


def _fields(text: str) -> dict[str, Kind]:
    return {name: Kind[kind] for name, kind in re.findall(r"(\w+) :: (\w+)", text)}
