"""Access to the properties of a node or edge by key."""

from collections.abc import ItemsView, KeysView
from typing import TYPE_CHECKING, Any

__all__ = ["PropertyAccess"]


class PropertyAccess:
    """Base class of nodes and edges: ``node["name"]``, ``"name" in node`` and ``dict(node)``.

    It is not a Mapping and not iterable, so that numpy and pandas treat a node as one value.
    """

    __slots__ = ()
    __iter__ = None

    if TYPE_CHECKING:

        @property
        def cid(self) -> str: ...
        @property
        def properties(self) -> dict[str, Any]: ...

    def __hash__(self) -> int:
        return hash(self.cid)

    def __getitem__(self, name: str) -> Any:
        return self.properties[name]

    def __contains__(self, name: object) -> bool:
        return name in self.properties

    def get(self, name: str, default: Any = None) -> Any:
        return self.properties.get(name, default)

    def keys(self) -> KeysView[str]:
        return self.properties.keys()

    def items(self) -> ItemsView[str, Any]:
        return self.properties.items()
