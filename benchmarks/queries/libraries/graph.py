"""The benchmark's graph: linked items, the accounts that own them, and notes that cite them."""

from random import Random
from typing import Final

from benchmarks.harness.cypher.shop import Table

__all__ = ["INDEXES", "generate", "parameters"]

INDEXES: Final = (
    "CREATE INDEX FOR (i:Item) ON (i.key)",
    "CREATE INDEX FOR (i:Item) ON (i.tenant)",
    "CREATE INDEX FOR (n:Note) ON (n.key)",
    "CREATE INDEX FOR (n:Note) ON (n.day)",
    "CREATE INDEX FOR (a:Account) ON (a.key)",
    "CREATE INDEX FOR ()-[l:LINKS]-() ON (l.key)",
    "CREATE INDEX FOR ()-[c:CITES]-() ON (c.key)",
    "CREATE FULLTEXT INDEX item_text FOR (i:Item) ON EACH [i.text]",
    "CREATE FULLTEXT INDEX link_text FOR ()-[l:LINKS]-() ON EACH [l.text]",
    "CREATE FULLTEXT INDEX note_text FOR (n:Note) ON EACH [n.text]",
    "CREATE VECTOR INDEX note_vector FOR (n:Note) ON n.vector",
)
_ACCOUNTS: Final = 15
_TENANTS: Final = 4
_DIMENSIONS: Final = 16
_WORDS: Final = 2_000


def generate(scale: float) -> list[Table]:
    """Return 40,000 nodes and 300,000 relationships at scale 1, nodes first."""
    random, notes = Random(0), _notes(scale)
    items = 3 * notes
    columns: dict[str, type] = {"key": str, "tenant": int, "day": int, "text": str, "vector": list}

    def content(kind: str, number: int) -> tuple[object, ...]:
        vector = ";".join(map(str, _vector(random)))
        return f"{kind}{number}", number % _TENANTS, number, _text(random, 5), vector

    def popular() -> int:
        return int(items * random.random() ** 2)

    links = [(n % items, popular(), *content("link", n)) for n in range(20 * notes)]
    citations = [(n % notes, popular(), f"citation{n}") for n in range(6 * notes)]
    owners = [(n % _ACCOUNTS, n, int(n % 101 > 0)) for n in range(items)]
    return [
        Table("Item", {"id": int, **columns}, [(n, *content("item", n)) for n in range(items)]),
        Table("Note", {"id": int, **columns}, [(n, *content("note", n)) for n in range(notes)]),
        Table("Account", {"id": int, "key": str}, [(n, f"account{n}") for n in range(_ACCOUNTS)]),
        Table("LINKS", columns, links, ("Item", "Item")),
        Table("CITES", {"key": str}, citations, ("Note", "Item")),
        Table("OWNS", {"sync": int}, owners, ("Account", "Item")),
        Table("PRECEDES", {}, [(n - 1, n) for n in range(1, notes)], ("Note", "Note")),
    ]


def parameters(seed: str, scale: float) -> dict[str, object]:
    """Return a value for every parameter that a statement may have."""
    random, notes = Random(seed), _notes(scale)
    items = [f"item{n}" for n in random.sample(range(3 * notes), 20)]
    return {
        "item": items[0],
        "other": items[1],
        "items": items,
        "hubs": [f"item{n}" for n in range(20)],
        "note": f"note{random.randrange(notes)}",
        "links": [f"link{n}" for n in random.sample(range(20 * notes), 10)],
        "account": f"account{random.randrange(_ACCOUNTS)}",
        "tenants": [random.randrange(_TENANTS)],
        "day": random.randrange(notes),
        "words": _text(random, 3),
        "vector": _vector(random),
        "new": seed,
        "rows": [{"key": key, "text": _text(random, 5)} for key in items[:5]],
        "size": 20,
    }


def _notes(scale: float) -> int:
    return max(round(10_000 * scale), 20)


def _text(random: Random, words: int) -> str:
    return " ".join(f"w{int(_WORDS * random.random() ** 2)}" for _ in range(words))


def _vector(random: Random) -> list[float]:
    """The components are exact in 32 bits."""
    return [(random.getrandbits(7) - 64) / 64 for _ in range(_DIMENSIONS)]
