"""The benchmark's graph: customers who purchase and review products, generated from a seed."""

import csv
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path
from random import Random
from typing import Any, Final

__all__ = [
    "CHANNELS",
    "DAYS",
    "GOODS",
    "MATERIALS",
    "REGIONS",
    "Table",
    "generate",
    "sizes",
    "write_csv",
]

DAYS: Final = 1_000
_SIZES: Final = {"Customer": 20_000, "Product": 30_000, "Purchase": 150_000, "Category": 400}
_SIZE_MIN: Final = 40
REGIONS: Final = ("north", "east", "south", "west", "centre", "islands")
CHANNELS: Final = ("web", "app", "store", "phone")
MATERIALS: Final = ("oak", "steel", "linen", "glass", "copper", "wool", "bamboo", "stone")
GOODS: Final = ("lamp", "table", "kettle", "shelf", "blanket", "vase", "clock", "stool", "tray")


@dataclass(frozen=True, slots=True)
class Table:
    """The nodes of a label, or the relationships of a type.

    A node's first property is ``id``. A relationship's row has the ids of its ``ends`` before its
    properties.
    """

    name: str
    properties: dict[str, type]
    rows: list[tuple[Any, ...]]
    ends: tuple[str, ...] = ()


def sizes(scale: float) -> dict[str, int]:
    """Return the number of nodes of each label."""
    return {label: max(round(size * scale), _SIZE_MIN) for label, size in _SIZES.items()}


def generate(scale: float, seed: int = 0) -> list[Table]:
    """Return about 200,000 nodes and a million relationships at scale 1, nodes first."""
    random, counts = Random(seed), sizes(scale)
    return [*_nodes(random, counts), *_relationships(random, counts)]


def _nodes(random: Random, counts: dict[str, int]) -> list[Table]:
    pick, between = random.choice, random.randint
    customers = [
        (n, f"customer {n}", pick(REGIONS), between(1940, 2005)) for n in range(counts["Customer"])
    ]
    products = [
        (n, f"{pick(MATERIALS)} {pick(GOODS)} {n}", between(100, 50_000) / 100)
        for n in range(counts["Product"])
    ]
    purchases = [
        (n, random.randrange(DAYS), pick(CHANNELS), between(500, 90_000))
        for n in range(counts["Purchase"])
    ]
    categories = [(n, f"category {n}") for n in range(counts["Category"])]
    return [
        Table("Customer", {"id": int, "name": str, "region": str, "born": int}, customers),
        Table("Product", {"id": int, "title": str, "price": float}, products),
        Table("Purchase", {"id": int, "day": int, "channel": str, "cents": int}, purchases),
        Table("Category", {"id": int, "name": str}, categories),
    ]


def _relationships(random: Random, counts: dict[str, int]) -> list[Table]:
    """There are no self-loops and no parallel relationships."""
    customers, products, purchases = (range(counts[n]) for n in ("Customer", "Product", "Purchase"))
    between = random.randint

    def popular(most: int) -> list[int]:
        """A tenth of the products gets a third of the choices."""
        return sorted({int(len(products) * random.random() ** 2) for _ in range(between(1, most))})

    def nearby(product: int) -> list[int]:
        offsets = random.sample([*range(-10, 0), *range(1, 11)], 4)
        return [(product + offset) % len(products) for offset in offsets]

    placed = [(random.choice(customers), n) for n in purchases]
    included = [(n, product, between(1, 4)) for n in purchases for product in popular(5)]
    reviewed = [(n, product, between(1, 5)) for n in customers for product in popular(24)]
    similar = [(n, other) for n in products for other in nearby(n)]
    listed = [(n, random.randrange(counts["Category"])) for n in products]
    return [
        Table("PLACED", {}, placed, ("Customer", "Purchase")),
        Table("INCLUDES", {"quantity": int}, included, ("Purchase", "Product")),
        Table("REVIEWED", {"stars": int}, reviewed, ("Customer", "Product")),
        Table("RESEMBLES", {}, similar, ("Product", "Product")),
        Table("LISTED_IN", {}, listed, ("Product", "Category")),
    ]


def write_csv(path: Path, rows: Iterable[Sequence[Any]]) -> Path:
    with path.open("w", newline="") as file:
        csv.writer(file).writerows(rows)
    return path
