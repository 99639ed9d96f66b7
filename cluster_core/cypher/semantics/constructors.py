"""Construction of paths and maps: ``PATH [a, r, b]``, ``||`` and map comprehensions."""

from cluster_core.cypher.errors import CypherError, argument_error, type_error
from cluster_core.cypher.semantics.arithmetic import add
from cluster_core.cypher.semantics.sizes import bounded
from cluster_core.cypher.values import Datum, Element, Node, Path, Relationship, kind_of

__all__ = ["concatenate", "map_of_pairs", "path_of"]


def concatenate(left: Datum, right: Datum) -> Datum:
    if left is None or right is None or (type(left) is type(right) and type(left) in (str, list)):
        return add(left, right)
    if type(left) is not Path or type(right) is not Path:
        kinds = f"{kind_of(left)} and {kind_of(right)}"
        raise type_error(f"|| joins two strings, two lists or two paths, not {kinds}")
    if left.nodes[-1] != right.nodes[0]:
        raise _malformed("the second path must begin at the node where the first ends")
    return bounded(Path(left.nodes + right.nodes[1:], left.relationships + right.relationships))


def path_of(elements: list[Datum]) -> Path:
    """A relationship may point either way."""
    for element in elements:
        if element is not None and not isinstance(element, Element):
            raise type_error(f"PATH takes nodes and relationships, not {kind_of(element)}")
    nodes, relationships = elements[::2], elements[1::2]
    types = set(map(type, nodes)), set(map(type, relationships))
    if types != ({Node}, {Relationship}) or len(nodes) == len(relationships):
        raise _malformed("nodes and relationships must alternate, with a node at each end")
    for before, relationship, after in zip(nodes, relationships, nodes[1:], strict=False):
        if (relationship.source, relationship.target) not in ((before, after), (after, before)):
            raise _malformed("each relationship must join the nodes beside it")
    return Path(nodes, relationships)


def map_of_pairs(pairs: list[list[Datum] | None] | None) -> dict[str, Datum] | None:
    """The last value of a key wins. A null in the place of a pair is skipped."""
    if pairs is None:
        return None
    entries = {}
    for key, value in filter(None, pairs):
        if type(key) is not str:
            found = "null" if key is None else kind_of(key)
            raise type_error(f"the key of a map must be a string, not {found}")
        entries[key] = value
    return entries


def _malformed(rule: str) -> CypherError:
    return argument_error(f"malformed path: {rule}", "MalformedPath")
