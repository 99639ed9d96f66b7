"""Values of dynamic labels and relationship types: the result of ``x`` in ``:$(x)``."""

from cluster_core.cypher.errors import argument_error, type_error
from cluster_core.cypher.values import Datum, kind_of

__all__ = ["label_names", "relationship_type"]


def label_names(values: list[Datum]) -> list[str]:
    """Return the names in ``values``, each of which must be a string or a list of strings."""
    names = [name for value in values for name in (value if type(value) is list else (value,))]
    for name in names:
        if type(name) is not str:
            found = "null" if name is None else kind_of(name)
            raise type_error(f"a dynamic label or type must be a string, not {found}")
    return names


def relationship_type(values: list[Datum]) -> str:
    """Return the type of a new relationship."""
    if len(names := label_names(values)) != 1:
        raise argument_error(f"a new relationship needs exactly one type, not {len(names)}")
    return names[0]
