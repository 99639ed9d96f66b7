"""A plugin for tests. They find a line by its comment."""

import ctypes
import itertools
import json
import mmap
import multiprocessing
import os
import resource
import signal
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from contextlib import suppress
from datetime import date, timedelta
from enum import Enum
from http import HTTPStatus
from typing import Any, NamedTuple

from kotoba_plugin import Node, Path, Transaction, function, procedure

kept = []


class Colour(Enum):
    RED = "red"


class Item(NamedTuple):
    value: Any


@function
def same(value: Any) -> Any:
    return value


@function
def scale(number: float, factor: float = 2) -> float:
    """Multiplies a number."""
    return number * factor


@function
def tomorrow(day: date) -> date:
    return day + timedelta(days=1)


@function
def keys(node: Node) -> list[str]:
    return sorted(node.properties)


@function
def sources(path: Path) -> list[Node]:
    return [step.source for step in path.relationships]


@function  # wrong
def evaluate(expression: str) -> int | list:
    return eval(expression)  # raises


@function
def first_seen(node: Node) -> Node:
    kept.append(node)
    return kept[0]


@function
def pid() -> int:
    return os.getpid()


@function
def crash(number: int = 0) -> int:
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    return ctypes.string_at(0)  # crashes


@function
def spin() -> int:
    return print("spinning") or sum(itertools.repeat(0))  # spins


@function
def leak() -> int:
    return len([time.sleep(0.02) or b"x" * (2 << 20) for _ in itertools.count()])  # leaks


@function
def reserve(mib: int) -> int:
    """Reserves that much for stacks, for a file and in another program."""
    threading.stack_size(8 << 20)
    for _ in range(mib // 8):
        threading.Thread(target=time.sleep, args=[90]).start()
    with tempfile.TemporaryFile() as file:
        file.truncate(mib << 20)
        weights = mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_COPY)
    return weights[0] + subprocess.call([sys.executable, "-Sc", f"bytes({mib} << 20)"])


@function
def hoard(mib: int, ignores_signal: bool = False) -> int:
    if ignores_signal:
        signal.signal(signal.SIGUSR1, signal.SIG_IGN)
    kept.append(b"x" * (mib << 20))
    return time.sleep(90)


@function
def hoard_in_child(mib: int) -> int:
    return os.wait()[1] if os.fork() else hoard(mib)


@function
def fork() -> str:
    if not (child := os.fork()):
        return "child"
    os.waitpid(child, 0)
    return "parent"


@function
def terminate_children() -> list[int]:
    (forked := multiprocessing.get_context("fork").Process(target=time.sleep, args=[90])).start()
    forked.terminate()
    forked.join()
    (program := subprocess.Popen(["sleep", "90"])).terminate()
    return [forked.exitcode, program.wait(), subprocess.call(["cat"])]


@procedure
def naturals(tx) -> Iterator[Item]:
    try:
        yield from map(Item, itertools.count())
    finally:
        kept.append("closed")


@procedure
def read(tx: Transaction, statement: str, parameters: dict | None = None) -> Iterator[Item]:
    for row in tx.run(statement, parameters):  # reads
        yield Item(*row.values())


@procedure(writes=True)
def write(tx: Transaction, statements: list[str], parameters: dict | None = None) -> None:
    for statement in statements:
        with suppress(BaseException):
            tx.run(statement, parameters)


@function()
def lookup(element: Any, key: str) -> list:
    return [element[key], key in element, "absent" in element]


@procedure
def keywords(tx: Transaction) -> Iterator[Item]:
    yield Item(tx.run("RETURN [$x, $y] AS pair", {"x": 0, "y": 2}, x=1)[0]["pair"])


@procedure
def with_rows(tx: Transaction, statement: str, expression: str) -> Iterator[Item]:
    yield Item(eval(expression, {"rows": tx.run(statement)}))


@function
def with_element(element: Any, expression: str) -> Any:
    return eval(expression, {"e": element, "json": json})


@function
def member(code: int) -> HTTPStatus | Colour:
    return HTTPStatus(code) if code else Colour.RED


@function
def noted(value: Any) -> Any:
    kept.append(value)
    return value


@function(deterministic=True)
def described(value: Any) -> str:
    return str(noted(dict(value) if isinstance(value, Node) else value))
