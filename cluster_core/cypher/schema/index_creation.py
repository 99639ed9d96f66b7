"""Creation of indexes and constraints, and Neo4j's errors for one that already exists."""

from cluster_core.cypher.errors import SchemaError, SchemaFault, argument_error
from cluster_core.cypher.parser.clauses import CreateIndex
from cluster_core.cypher.schema.index_options import check_options, search_schema
from cluster_core.cypher.store import Index, Schema
from cluster_core.cypher.values import Datum
from cluster_core.graph.indexes.kinds import kind_named

__all__ = ["checked_name", "create_index", "declare"]


def checked_name(name: Datum) -> str:
    if not isinstance(name, str) or not name or "\0" in name:
        raise argument_error("the name of an index or a constraint must be a non-empty string")
    return name


async def create_index(command: CreateIndex, name: str, options: Datum, store: Schema) -> None:
    """Create an index or constraint, given its evaluated name and options."""
    search = search_schema(command.kind, command.labels, options) if command.labels else None
    if search is None:
        check_options(command.kind, options)
    wanted = Index(
        command.label,
        (*command.properties, *command.filter_properties),
        kind_named(command.kind).is_unique,
        name,
        for_relationships=command.for_relationships,
        kind=command.kind,
        property_type=command.property_type,
        search=search,
    )
    await declare(wanted, store, if_not_exists=command.if_not_exists)


async def declare(
    wanted: Index, store: Schema, *, if_not_exists: bool = False, may_appear: bool = False
) -> None:
    """Create ``wanted``. Raises SchemaError if an existing index or constraint conflicts.

    With ``may_appear``, a concurrent creation of the same does not fail the commit.
    """
    existing = await store.create_index(wanted, may_exist=if_not_exists or may_appear)
    if existing is None:
        return
    is_acceptable = _is_acceptable(wanted, existing)
    if not (is_acceptable and if_not_exists):
        fault, message = _conflict(wanted, existing)
        message += " Add IF NOT EXISTS to accept it." * is_acceptable
        raise SchemaError(fault, message, is_of_constraint=existing.is_constraint)


def _is_acceptable(wanted: Index, existing: Index) -> bool:
    """Return True if ``IF NOT EXISTS`` takes ``existing`` in place of ``wanted``."""
    if not wanted.is_constraint:
        return existing.unique or not existing.is_constraint
    is_alike = wanted.name == existing.name or _rule(wanted) == _rule(existing)
    return existing.is_constraint and is_alike


def _conflict(wanted: Index, existing: Index) -> tuple[SchemaFault, str]:
    """Programs match the first words of these messages, which are therefore Neo4j's."""
    name, noun = existing.name, "constraint" if existing.is_constraint else "index"
    fault: SchemaFault = "ConstraintAlreadyExists" if noun == "constraint" else "IndexAlreadyExists"
    called = f"There already exists {'an' if noun == 'index' else 'a'} {noun} called `{name}`"
    if _rule(wanted) == _rule(existing) and (wanted.name or wanted.default_name) == name:
        return (
            "EquivalentSchemaRuleAlreadyExists",
            f"An equivalent {noun} already exists, `{name}`.",
        )
    if wanted.name == name:
        is_index = noun == "index"
        fault = "IndexWithNameAlreadyExists" if is_index else "ConstraintWithNameAlreadyExists"
        return fault, f"{called}. Choose another name."
    if wanted.property_type != existing.property_type:
        required = f"`{name}` requires {existing.property_type}"
        return fault, f"Conflicting constraint already exists: {required}."
    if existing.is_constraint:
        return fault, f"Constraint already exists: `{name}` is on the same properties."
    return fault, f"{called} on the same {'properties' if existing.properties else 'entity type'}."


def _rule(index: Index) -> tuple[object, ...]:
    """Return the parts that equivalent indexes or constraints have in common."""
    properties = sorted(index.properties) if index.unique else list(index.properties)
    return index.kind, index.for_relationships, set(index.labels), properties, index.property_type
