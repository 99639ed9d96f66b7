"""Availability benchmark: client impact of crashes, a rolling restart and membership changes.

``python -m benchmarks failover``
"""

from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import asdict
from pathlib import Path
from statistics import median
from typing import Annotated, Any

import orjson
import typer

from benchmarks.availability.failover.kills import Kill, measure_kills
from benchmarks.availability.failover.rolling import Rolling, measure_rolling
from benchmarks.availability.failover.turnover import measure_turnover
from benchmarks.harness.command import say

__all__ = ["kill_lines", "load_lines"]


def main(
    kills: Annotated[int, typer.Option(min=0, help="How many servers are killed.")] = 20,
    partitions: Annotated[int, typer.Option(min=1, help="Of the cluster for the kills.")] = 12,
    rolling: Annotated[bool, typer.Option(help="Restart all servers in turn under load.")] = True,
    turnover: Annotated[
        bool, typer.Option(help="Grow from one server to five under load, and shrink to three.")
    ] = True,
    json: Annotated[Path | None, typer.Option(help="Write all samples to this file.")] = None,
) -> None:
    """Measure a local cluster of three servers."""
    document: dict[str, Any] = {}
    if kills:
        killed = measure_kills(kills, partitions, say)
        document["kills"] = [asdict(kill) for kill in killed]
        print("\n".join(kill_lines(killed)))
    if rolling:
        restarted = measure_rolling(say)
        document["rolling"] = asdict(restarted)
        print("\n".join(load_lines("rolling restart of three servers", restarted)))
    if turnover:
        turned = measure_turnover(say)
        document["turnover"] = asdict(turned)
        print("\n".join(load_lines("one server grows to five, and shrinks to three,", turned)))
    if json is not None:
        json.write_bytes(orjson.dumps(document, option=orjson.OPT_INDENT_2))


def kill_lines(kills: Sequence[Kill]) -> list[str]:
    """Format the medians and worst cases."""
    of_led = Counter(count for kill in kills for count in kill.elections_of_led)
    of_others = Counter(count for kill in kills for count in kill.elections_of_others)
    in_one = of_led[1] / max(1, of_led.total())
    rows: tuple[tuple[str, Callable[[Kill], float | None]], ...] = (
        ("next write acknowledged", lambda kill: kill.failover.first),
        ("first affected partition", lambda kill: kill.failover.first_orphaned),
        ("all affected partitions", lambda kill: kill.failover.all_orphaned),
    )
    return [
        f"{len(kills)} x kill -9 of a server, ms until:",
        *(f"  {title:28}{_spread([of(kill) for kill in kills])}" for title, of in rows),
        f"elections of a partition that the dead server led: one in {in_one:.1%}, at most "
        f"{max(of_led, default=0)}; of any other at most {max(of_others, default=0)}",
    ]


def _spread(times: Sequence[float | None]) -> str:
    known = [time * 1000 for time in times if time is not None]
    never = f", {len(times) - len(known)} never" if len(known) < len(times) else ""
    if not known:
        return "never"
    return f"median {median(known):,.0f}, worst {max(known):,.0f}{never}"


def load_lines(what: str, rolling: Rolling) -> list[str]:
    """Format the client-side results of a run."""
    return [
        f"{what} under {rolling.load_per_second:,.0f} writes/s, half of "
        f"{rolling.peak_per_second:,.0f}:",
        f"  {rolling.acknowledged:,} acknowledged, {rolling.retried} retried, {rolling.lost} lost",
        f"  longest time without an acknowledged write {rolling.longest_gap * 1000:,.0f} ms "
        f"({rolling.gap_at}); slowest request {rolling.slowest * 1000:,.0f} ms",
        *(f"  {why}: {count}" for why, count in rolling.reasons.items()),
    ]
