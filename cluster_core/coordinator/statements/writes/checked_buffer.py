"""Checked write buffer: applies a write policy to every change, before it is made.

Clauses, procedures and plugins all write through the buffer, so none needs a check of its own. A
write from columns that is not evidently allowed declines, and its rows are checked one by one.
"""

from collections.abc import Collection, Iterable, Mapping
from typing import Final, NamedTuple

from cluster_core.common.config import LimitConfig
from cluster_core.common.security.write_policy import WriteAction, WritePolicy
from cluster_core.coordinator.statements.writes.elements import Elements, is_new
from cluster_core.coordinator.statements.writes.write_buffer import WriteBuffer, differences
from cluster_core.cypher.semantics.property_values import with_float_lists
from cluster_core.cypher.store import BLIND, Intent, Of, PlainMaps
from cluster_core.cypher.values import Element, Node, Relationship
from cluster_core.errors import Forbidden
from cluster_core.graph.model.blocks import present
from cluster_core.graph.model.values import Value

__all__ = ["CheckedBuffer", "Subject", "subject_of", "words_of"]

_NAMES_CHARACTERS_MAX: Final = 256


class Subject(NamedTuple):
    """The part of an element on which privileges depend."""

    of: Of
    names: tuple[str, ...]


def subject_of(element: Element) -> Subject:
    if isinstance(element, Relationship):
        return Subject("edges", (element.type,))
    assert isinstance(element, Node)
    return Subject("nodes", element.current_labels())


class CheckedBuffer(WriteBuffer):
    """The changes of a restricted writer. Each method raises Forbidden."""

    def __init__(self, elements: Elements, limits: LimitConfig, policy: WritePolicy) -> None:
        super().__init__(elements, limits, allowed=True)
        self._policy: Final = policy

    def require(self, action: WriteAction, subject: Subject, key: str | None = None) -> None:
        if not self._policy.allows(action, *subject, key):
            raise Forbidden(
                f"Permission denied: {words_of(action, subject, key)} is not allowed for your user"
            )

    def _may_set(self, subjects: Iterable[Subject], keys: Collection[str]) -> bool:
        allows = self._policy.allows
        return all(allows("set_property", *subject, key) for subject in subjects for key in keys)

    # Creation.

    def create_node(self, labels: Iterable[str], properties: Mapping[str, Value]) -> Node:
        self._require_creation(Subject("nodes", labels := tuple(labels)), properties)
        return super().create_node(labels, properties)

    def create_relationship(
        self, type: str, source: Node, target: Node, properties: Mapping[str, Value]
    ) -> Relationship:
        self._require_creation(Subject("edges", (type,)), properties)
        return super().create_relationship(type, source, target, properties)

    def _require_creation(self, subject: Subject, properties: Mapping[str, Value]) -> None:
        self.require("create", subject)
        for key, value in properties.items():
            if value is not None:
                self.require("set_property", subject, key)

    def create_nodes(self, labels: Iterable[str], maps: PlainMaps) -> list[Element] | None:
        is_allowed = self._may_create(Subject("nodes", labels := tuple(labels)), maps)
        return super().create_nodes(labels, maps) if is_allowed else None

    def create_relationships(
        self, type: str, sources: list[Node], targets: list[Node], maps: PlainMaps
    ) -> list[Element] | None:
        is_allowed = self._may_create(Subject("edges", (type,)), maps)
        return super().create_relationships(type, sources, targets, maps) if is_allowed else None

    def _may_create(self, subject: Subject, maps: PlainMaps) -> bool:
        keys = set[str]().union(*maps)
        return self._policy.allows("create", *subject) and self._may_set([subject], keys)

    # Updates.

    def set_properties(
        self,
        element: Element,
        properties: Mapping[str, Value],
        *,
        replace: bool = False,
        intent: Intent = BLIND,
    ) -> bool:
        """An unchanged value needs no privilege, so that a program can save a whole object."""
        current, subject = element.current_properties(), subject_of(element)
        if self._may_set([subject], {*properties, *current} if replace else properties):
            return super().set_properties(element, properties, replace=replace)
        changed = differences(current, properties).keys() & properties.keys()
        given = {**properties, **with_float_lists({key: properties[key] for key in changed})}
        for key in differences(current, present({**given} if replace else {**current, **given})):
            self.require("set_property", subject, key)
        return self._assign(element, given, replace=replace)

    def set_all_properties(
        self, elements: list[Element], maps: PlainMaps, *, replace: bool
    ) -> bool:
        replaced = map(Element.current_properties, elements) if replace else ()
        if not self._may_set(set(map(subject_of, elements)), set[str]().union(*maps, *replaced)):
            return False
        return super().set_all_properties(elements, maps, replace=replace)

    def set_labels(self, node: Node, add: Iterable[str], remove: Iterable[str]) -> None:
        """Undoing the transaction's own change needs no privilege."""
        current, add, remove = node.current_labels(), tuple(add), tuple(remove)
        stored = () if node.record is None else node.record.labels
        for label in add:
            if label not in current and label not in stored:
                self.require("set_label", Subject("nodes", (label,)))
        for label in remove:
            if label in current and label in stored:
                self.require("remove_label", Subject("nodes", (label,)))
        super().set_labels(node, add, remove)

    def delete(self, element: Element, *, detached: bool = False) -> None:
        if not (element.deleted or is_new(element)):
            self.require("delete", subject_of(element))
        super().delete(element, detached=detached)


def words_of(action: WriteAction, subject: Subject, key: str | None = None) -> str:
    """Name the privilege that a change needs."""
    names = "".join(f":{name}" for name in subject.names)[:_NAMES_CHARACTERS_MAX]
    privilege = action.replace("_", " ").upper()
    if key is not None:
        privilege += f" {{{key[:_NAMES_CHARACTERS_MAX]}}}"
    if action in ("set_label", "remove_label"):
        privilege += f" {names[1:]}"
    elif subject.of == "edges":
        privilege += f" on a {names} relationship"
    else:
        privilege += f" on a {names} node" if names else " on a node without labels"
    return privilege
