"""``python -m benchmarks graph-size``: CPU and memory by size and partition count. Linux only."""

from importlib.util import find_spec
from pathlib import Path
from typing import Annotated, Final

import typer

from benchmarks.scalability.graph_size.run import Growth, Size, grow
from cluster_core.common.config import ClusterConfig

_USUAL: Final = ClusterConfig().partition_count


def table(runs: list[Growth]) -> str:
    rows = [
        f"{size.partitions:10}  {size.vertices:10,}  {costs.write_us:8.0f}  {costs.read_us:7.0f}"
        f"  {costs.idle_percent:6.1f}"
        for size, costs, _ in runs
    ]
    return "\n".join(["partitions    vertices  write µs  read µs  idle %", *rows])


def main(
    entities: Annotated[list[int] | None, typer.Option(min=1, help="[10^5 10^6 10^7]")] = None,
    partitions: Annotated[list[int] | None, typer.Option(min=1, help="[1 64 512]")] = None,
    seconds: Annotated[int, typer.Option(min=1, help="Duration of each workload.")] = 3,
    rounds: Annotated[int, typer.Option(min=1, help="Number of rounds.")] = 5,
    picture: Annotated[Path | None, typer.Option(help="Draw it into this file.")] = None,
) -> None:
    """Measure three servers with 64 partitions at all sizes, and other partition counts at the
    smallest. This takes half an hour and 8 GB of disk.
    """
    if picture is not None and find_spec("matplotlib") is None:
        raise typer.BadParameter("a picture needs matplotlib: pip install --group charts")
    counts = sorted(entities or (10**5, 10**6, 10**7))
    sizes = [
        Size(parts, count)
        for parts in partitions or (1, _USUAL, 512)
        for count in (counts if parts == _USUAL else counts[:1])
    ]
    runs = grow(sizes, seconds, rounds)
    print(table(runs))
    if picture is not None:
        from benchmarks.scalability.graph_size.picture import draw

        draw(runs, picture)
