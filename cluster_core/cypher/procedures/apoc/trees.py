"""``apoc.convert.toTree`` and ``apoc.paths.toJsonTree``: paths as nested maps.

Each relationship adds a new map for its far node, so the result has no cycles. ``toTree`` follows
the paths, and continues at the latest map of a node. ``toJsonTree`` follows the direction of the
relationships, and continues at the first one.
"""

from dataclasses import dataclass, field
from functools import partial
from typing import Final

from cluster_core.cypher.errors import argument_error, type_error
from cluster_core.cypher.functions.elements import id_of
from cluster_core.cypher.procedures.adjacency import ELEMENT_BYTES
from cluster_core.cypher.procedures.arguments import flag_option, option, strings
from cluster_core.cypher.procedures.signatures import Invocation, Records, built_in
from cluster_core.cypher.semantics.sizes import weight
from cluster_core.cypher.values import Datum, Element, Kind, Node, Path, Relationship
from cluster_core.graph.model.cid import cid_text

__all__ = ["TABLE"]

_LOADED_AT_A_TIME: Final = 200


@dataclass(slots=True)
class _Subtree:
    value: dict[str, Datum]
    followed: dict[str, set[Relationship]] = field(default_factory=dict)
    """The relationships to its children, by the key of their list in ``value``."""


def _key_filters(config: Datum, name: str) -> dict[str, set[str]]:
    """Return, by label or type, the keys to keep, or those to omit, which start with a minus."""
    filters = {}
    for label, keys in option(config, name, Kind.MAP, {}).items():
        filters[label] = set(strings(option({name: keys}, name, Kind.LIST, []), name))
        if len({key.startswith("-") for key in filters[label]}) > 1:
            raise argument_error(f"a list in `{name}` can either include or exclude properties")
    return filters


class _Forest:
    def __init__(self, call: Invocation, config: Datum, *, lowers: bool, is_directed: bool) -> None:
        self._call = call
        self._lowers = lowers
        self._is_directed = is_directed
        self._node_keys = _key_filters(config, "nodes")
        self._relationship_keys = _key_filters(config, "rels")
        self.subtrees: dict[Node, _Subtree] = {}
        self.roots: list[Node] = []
        """The nodes that were met before any relationship to them."""

    async def add(self, path: Path) -> None:
        if not path.relationships:
            self._subtree(path.nodes[0])
        for near, relationship, far in zip(
            path.nodes, path.relationships, path.nodes[1:], strict=False
        ):
            if self._is_directed and relationship.source != near:
                near, far = far, near  # noqa: PLW2901
            await self._call.spend(3 + self._link(self._subtree(near), relationship, far) // 16)

    def _subtree(self, node: Node) -> _Subtree:
        if node not in self.subtrees:
            self.subtrees[node] = _Subtree(value := self._entries(node))
            self._call.keep(ELEMENT_BYTES + weight(value))
            self.roots.append(node)
        return self.subtrees[node]

    def _link(self, parent: _Subtree, relationship: Relationship, node: Node) -> int:
        """Add a child unless it is there already. Return its size."""
        key = relationship.type.lower() if self._lowers else relationship.type
        if key not in parent.followed:
            if key in parent.value:
                raise argument_error(f"`{key}` names both a property and a relationship type")
            parent.value[key], parent.followed[key] = [], set()
        if relationship in parent.followed[key]:
            return 0
        parent.followed[key].add(relationship)
        own = self._ids(relationship) | _kept(relationship, self._relationship_keys.get(key))
        value = self._entries(node) | {f"{key}.{name}": item for name, item in own.items()}
        parent.value[key].append(value)
        if not (self._is_directed and node in self.subtrees):
            self.subtrees[node] = _Subtree(value)
        self._call.keep(size := 2 * ELEMENT_BYTES + weight(value))
        return size

    def _entries(self, node: Node) -> dict[str, Datum]:
        labels = sorted(node.current_labels())
        keys = next((self._node_keys[it] for it in labels if it in self._node_keys), None)
        return self._ids(node) | {"_type": ":".join(labels)} | _kept(node, keys)

    def _ids(self, element: Element) -> dict[str, Datum]:
        functions = self._call.functions
        cid = cid_text(functions.digest_of(element))
        return {"_id": id_of(functions, element), "_elementId": cid}


def _kept(element: Element, keys: set[str] | None) -> dict[str, Datum]:
    properties = element.current_properties()
    if not keys or next(iter(keys)).startswith("-"):
        return {key: it for key, it in properties.items() if f"-{key}" not in (keys or ())}
    return {key: it for key, it in properties.items() if key in keys}


async def _to_tree(
    call: Invocation, given: Datum, lower_case: Datum, config: Datum, *, is_directed: bool
) -> Records:
    forest = _Forest(call, config, lowers=lower_case is not False, is_directed=is_directed)
    if not (paths := [path for path in given or () if path is not None]):
        return [[{}]]
    if any(type(path) is not Path for path in paths):
        raise type_error("`paths` must be a list of paths")
    starts = dict.fromkeys(path.nodes[0] for path in paths)
    if flag_option(config, "sortPaths", True):
        paths.sort(key=len, reverse=True)
    for begin in range(0, len(paths), _LOADED_AT_A_TIME):
        page = paths[begin : begin + _LOADED_AT_A_TIME]
        await call.load(it for path in page for it in (*path.nodes, *path.relationships))
        for path in page:
            await call.spend(20)
            await forest.add(path)
    return ([forest.subtrees[node].value] for node in (forest.roots if is_directed else starts))


TABLE: Final = tuple(
    built_in(
        name,
        {"paths": Kind.LIST, "lowerCaseRels": Kind.BOOLEAN, "config": Kind.MAP},
        {"value": Kind.MAP},
        partial(_to_tree, is_directed=is_directed),
        f"Turns paths into nested maps, in the direction of {direction}.",
        *(True, {}),
        loads_arguments=True,
    )
    for name, is_directed, direction in (
        ("apoc.convert.toTree", False, "the paths"),
        ("apoc.paths.toJsonTree", True, "their relationships"),
    )
)
