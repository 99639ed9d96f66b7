"""Example queries of the demo, and their results as text."""

import asyncio
import time
from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass, field
from functools import cache
from typing import Final

from kotoba_client import AsyncClient, AsyncTraversal
from kotoba_server.cli.demo.load import Cids

__all__ = ["Answer", "Asked", "ask_all"]

_TOP: Final = 8
_FAR: Final = 30
"""More steps than any chain of imports has."""


@dataclass(frozen=True, slots=True)
class Answer:
    """A question, its result as text, the method used and the elapsed time."""

    question: str
    lines: Sequence[str]
    how: str
    seconds: float


@dataclass(slots=True)
class Asked:
    """Queries over the loaded code graph."""

    cluster: AsyncClient
    cids: Cids
    names: dict[str, str] = field(init=False)

    def __post_init__(self) -> None:
        self.names = {cid: name for name, cid in self.cids.items()}

    async def importers(self, module: str, steps: int) -> list[tuple[str, int]]:
        """The modules that import ``module`` within ``steps`` steps, with their distance."""
        rows = self._importing(module, steps)
        return [(row.node.properties["name"], row.depth) async for row in rows]

    async def importer_count(self, module: str) -> int:
        """Count the modules that import ``module`` directly or transitively."""
        return await self._importing(module, _FAR).count()

    def _importing(self, module: str, steps: int) -> AsyncTraversal:
        start = self.cids[module]
        return self.cluster.traverse(start, ["IMPORTS"], direction="in", max_depth=steps)

    async def import_path(self, source: str, target: str) -> list[tuple[str, bool]]:
        """The shortest chain of imports; each module with whether it is imported lazily."""
        ends = self.cids[source], self.cids[target]
        path = await self.cluster.shortest_path(*ends, ["IMPORTS"], max_depth=_FAR)
        if path is None:
            return []
        names = [self.names[node.cid] for node in path.nodes]
        lazy = [False] + [bool(edge.properties.get("lazy")) for edge in path.edges]
        return list(zip(names, lazy, strict=True))

    async def edges(self, label: str) -> list[tuple[str, str]]:
        """All edges of a label, as (source, target) names."""
        return [
            (self.names[edge.source_cid], self.names[edge.target_cid])
            async for edge in self.cluster.find_edges(label)
        ]

    async def most(self, label: str, count: int) -> list[tuple[str, int]]:
        """The targets with most edges of a label."""
        groups = await self.cluster.find_edges(label).count_by("name")
        counted = [(group.group, group.count) for group in groups]
        return sorted(counted, key=lambda item: (-item[1], item[0]))[:count]

    async def counts(self) -> tuple[int, int]:
        """The number of vertices and of edges that the cluster has."""
        return await asyncio.gather(
            self.cluster.find_nodes().count(), self.cluster.find_edges().count()
        )


async def ask_all(asked: Asked) -> list[Answer]:
    """Run all example queries in sequence."""
    return [
        await _who_imports_ssl(asked),
        await _how_json_reaches_socket(asked),
        await _longest_inheritance(asked),
        await _most(asked, "IMPORTS", "Which modules are imported by most others?"),
        await _most(asked, "CALLS", "What is called from most places?"),
    ]


async def _who_imports_ssl(asked: Asked) -> Answer:
    began = time.perf_counter()
    found = sorted(await asked.importers("ssl", 2))
    all_count = await asked.importer_count("ssl")
    seconds = time.perf_counter() - began
    steps: dict[int, list[str]] = defaultdict(list)
    for name, depth in found:
        steps[depth].append(name)
    lines = [
        f"{depth} step{'s' * (depth > 1)}: {_some(names)}" for depth, names in sorted(steps.items())
    ]
    lines.append(f"over any number of steps: {all_count:,} modules")
    how = f"{len(found)} modules; traverse IMPORTS, inwards, 2 deep; then only count, to the end"
    return Answer("What imports ssl within two steps?", lines, how, seconds)


async def _how_json_reaches_socket(asked: Asked) -> Answer:
    began = time.perf_counter()
    path = await asked.import_path("json", "socket")
    seconds = time.perf_counter() - began
    text = path[0][0] if path else "not at all"
    for name, lazy in path[1:]:
        text += f" {'⇢' if lazy else '→'} {name}"
    how = "shortest_path over IMPORTS; ⇢ is an import inside a function"
    return Answer("How does json reach socket?", [text], how, seconds)


async def _longest_inheritance(asked: Asked) -> Answer:
    began = time.perf_counter()
    edges = await asked.edges("INHERITS")
    chain = longest_chain(edges)
    seconds = time.perf_counter() - began
    how = f"find_edges, {len(edges):,} INHERITS in pages; the chain is found in the client"
    line = " → ".join(name.removeprefix("builtins.") for name in chain)
    return Answer("Which is the longest chain of inheritance?", [line], how, seconds)


async def _most(asked: Asked, label: str, question: str) -> Answer:
    began = time.perf_counter()
    found = await asked.most(label, _TOP)
    seconds = time.perf_counter() - began
    line = ", ".join(f"{name.removeprefix('builtins.')} {count:,}" for name, count in found)
    return Answer(question, [line], f"count {label} by target", seconds)


def longest_chain(edges: Sequence[tuple[str, str]]) -> list[str]:
    """Return the longest path in an acyclic graph; ties go to the first by name."""
    targets: dict[str, list[str]] = defaultdict(list)
    for source, target in sorted(edges):
        targets[source].append(target)

    @cache
    def below(name: str) -> tuple[str, ...]:
        return (name, *_longest([below(target) for target in targets[name]]))

    return list(_longest([below(name) for name in list(targets)]))


def _longest(chains: Sequence[tuple[str, ...]]) -> tuple[str, ...]:
    return max(chains, key=len, default=())


def _some(names: list[str], most: int = 9) -> str:
    shown = ", ".join(names[:most])
    return shown if len(names) <= most else f"{shown} and {len(names) - most} more"
