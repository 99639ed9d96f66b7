"""The check of existing data for a constraint that a transaction has yet to commit.

It only makes the statement fail early. The build at the commit decides, since data may change until
then.
"""

from collections.abc import Iterable
from typing import Final

from cluster_core.common.types import Digest
from cluster_core.coordinator.statements.execution.context import StatementContext
from cluster_core.cypher.errors import SchemaError
from cluster_core.cypher.store import Search
from cluster_core.errors import TooLarge
from cluster_core.graph.indexes.constraints import is_satisfied, violation
from cluster_core.graph.indexes.definitions import IndexDefinition, has_rule
from cluster_core.graph.indexes.unique import UniqueKey, unique_key
from cluster_core.graph.model.cid import cid_text

__all__ = ["creation_failed", "duplicates_found", "first_violation"]

SCANNED_MAX: Final = 100_000
"""Bounds the memory of the keys, and the time that the check adds to the build."""
_PAGE: Final = 500


async def first_violation(
    context: StatementContext, constraint: IndexDefinition, deadline: float
) -> SchemaError | None:
    """Return the error for any violation among the first :data:`SCANNED_MAX` elements."""
    reader = context.snapshot_reader(track_reads=False, lasting=True)
    reader.begin(deadline)
    search = Search("edges" if constraint.for_relationships else "nodes", (constraint.label,))
    owners: dict[UniqueKey, Digest] = {}
    scanned = 0
    try:
        async for page in reader.pages(search, _PAGE):
            for entity in page:
                properties = entity.properties
                if has_rule(constraint) and not is_satisfied(constraint, properties):
                    return creation_failed(violation(constraint, entity.digest, properties).detail)
                key = constraint.unique and unique_key(0, map(properties.get, constraint.unique))
                if key and owners.setdefault(key, entity.digest) != entity.digest:
                    return duplicates_found(constraint, (owners[key], entity.digest))
            if (scanned := scanned + len(page)) >= SCANNED_MAX:
                break
    except TooLarge:
        return None  # the limits of a statement do not apply to the build
    finally:
        reader.release_memory()
    return None


def creation_failed(cause: str) -> SchemaError:
    return SchemaError("ConstraintCreationFailed", f"Unable to create Constraint: {cause}")


def duplicates_found(constraint: IndexDefinition, pair: Iterable[Digest]) -> SchemaError:
    first, second = sorted(map(cid_text, pair))
    noun = "relationships" if constraint.for_relationships else "nodes"
    cause = f"{noun} {first} and {second} have the same {' and '.join(constraint.unique)}"
    return creation_failed(cause).about("duplicates")
