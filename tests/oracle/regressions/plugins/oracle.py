"""A plugin that does what ``apoc.cypher.doIt`` does, which gives its results a reference."""

from collections.abc import Iterator
from typing import NamedTuple

from kotoba_plugin import Transaction, procedure


class Row(NamedTuple):
    value: dict


@procedure(writes=True)
def run(tx: Transaction, statement: str, parameters: dict) -> Iterator[Row]:
    """Runs a statement, whose parameters are also variables."""
    variables = ", ".join(f"$`{name}` AS `{name}`" for name in parameters)
    prefix = f"WITH {variables} " if parameters else ""
    yield from map(Row, tx.run(prefix + statement, parameters))
