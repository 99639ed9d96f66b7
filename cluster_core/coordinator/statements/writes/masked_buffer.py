"""Masked write buffer: lets a user change elements of which it sees only a part.

A commit stores whole records, so one that built on a masked record would erase the hidden
properties. Each changed stored element therefore exists twice:

============  ========================  ===============================================
In            Has                       Serves
============  ========================  ===============================================
``touched``   What the user may see     Operators, procedures and results
``unmasked``  Also the hidden data      Constraints, claims and the commit
============  ========================  ===============================================

A statement changes only the first, and its end merges those changes into the second. The mask is
fixed while it runs, since the planner assumes that a change of labels leaves properties alone:
``SET n:Employee, n.salary = n.salary + 1`` must not read null. The next statement gets a new mask.

Two changes are refused although ``WRITE`` covers them. Neither refusal depends on hidden data:

- An assignment to a hidden key, if its value is a computed null, or if the statement has read that
  key. The key has read as null, so the assignment would destroy it by mistake.
- A change of labels that reveals a property, unless a grant names the label.
"""

from collections.abc import Collection, Iterable, Mapping
from typing import Final, NamedTuple

from cluster_core.common.config import LimitConfig
from cluster_core.common.scheduling.time_slice import in_slices
from cluster_core.common.security.write_policy import WriteAction, WritePolicy
from cluster_core.coordinator.statements.reads.restricted_reader import (
    RECORDS_AT_A_TIME,
    RestrictedReader,
)
from cluster_core.coordinator.statements.results import load_record
from cluster_core.coordinator.statements.writes.checked_buffer import (
    CheckedBuffer,
    Subject,
    subject_of,
    words_of,
)
from cluster_core.coordinator.statements.writes.elements import Elements, is_new
from cluster_core.coordinator.statements.writes.write_buffer import State, differences, state_of
from cluster_core.cypher.store import BLIND, Intent, PlainMaps
from cluster_core.cypher.values import Element, Node, Relationship, identity_of
from cluster_core.errors import Forbidden
from cluster_core.graph.model.blocks import present
from cluster_core.graph.model.values import Value
from cluster_core.graph.requests.operations import CreateNode
from cluster_core.graph.requests.validation import check_operation

__all__ = ["MaskedBuffer"]


class _Earlier(NamedTuple):
    """The state of an unmasked element before a statement."""

    state: State
    own_keys: frozenset[str]
    was_rewritten: bool


class MaskedBuffer(CheckedBuffer):
    """The changes of a writer with a read policy."""

    is_masked = True

    def __init__(
        self, elements: Elements, limits: LimitConfig, policy: WritePolicy, reader: RestrictedReader
    ) -> None:
        super().__init__(elements, limits, policy)
        self._reader: Final = reader
        reader.keeps_originals = True
        self.unmasked = {}
        self.rewritten: set[bytes] = set()
        self._blind_keys: dict[bytes, set[str]] = {}
        """The hidden keys that the current statement has set or removed, by element."""
        self._own_keys: dict[bytes, frozenset[str]] = {}
        """The keys that earlier statements have changed. They stay visible until the commit."""
        self._relabelled: list[Node] = []
        self._earlier: dict[bytes, _Earlier] = {}
        self.account.owns(self.unmasked.values(), self._own_keys.values())

    def unmask(self, elements: list[Element]) -> list[Element]:
        return list(map(self.unmasked.get, map(identity_of, elements), elements))

    # Assignments to hidden keys.

    def set_properties(
        self,
        element: Element,
        properties: Mapping[str, Value],
        *,
        replace: bool = False,
        intent: Intent = BLIND,
    ) -> bool:
        """A hidden key is always checked and counted, or the outcome would confirm a guess.

        A replacement removes none, even by a null: ``SET n = n {.name, .salary}`` means to keep it.
        """
        if replace:
            properties = present(dict(properties))
        blind = self._hidden_keys(element, properties)
        for key in blind:
            self.require("set_property", subject_of(element), key)
            if not intent.is_removal:
                _require_independent(key, properties[key], intent)
        is_costly = super().set_properties(element, properties, replace=replace)
        if blind:
            self._blind_keys.setdefault(identity_of(element), set()).update(blind)
            self.operations.properties_set += sum(properties[key] is None for key in blind)
        return is_costly

    def set_all_properties(
        self, elements: list[Element], maps: PlainMaps, *, replace: bool
    ) -> bool:
        keys, policy = set[str]().union(*maps), self._reader.policy
        masks = {self._masked_as(element) for element in elements if not is_new(element)}
        if not all(policy.of(of).shows_key(names, key) for of, names in masks for key in keys):
            return False
        return super().set_all_properties(elements, maps, replace=replace)

    def _hidden_keys(self, element: Element, keys: Iterable[str]) -> list[str]:
        current = element.current_properties()
        if is_new(element) or not (absent := [key for key in keys if key not in current]):
            return []
        of, names = self._masked_as(element)
        return [key for key in absent if not self._reader.policy.of(of).shows_key(names, key)]

    def _masked_as(self, element: Element) -> Subject:
        """A node is masked by the labels that it had when the statement began."""
        if type(element) is Node and (before := self._before.get(element.id)) is not None:
            return Subject("nodes", before[0])
        return subject_of(element)

    # Between statements.

    async def merge_statement(self) -> int:
        """Bring :attr:`unmasked` up to date. Return the number of hidden keys that were removed."""
        self._earlier, removed = {}, 0
        async for changes in in_slices(self._before.items(), RECORDS_AT_A_TIME):
            await self._add_unmasked([identity for identity, _ in changes])
            for identity, before in changes:
                element, blind = self.touched[identity], self._blind_keys.pop(identity, ())
                if before is None or is_new(element):
                    continue
                self.unmasked[identity].deleted = element.deleted
                if not element.deleted:
                    removed += self._merge(identity, before, blind)
        self._reader.forget_originals()
        return removed

    async def _add_unmasked(self, identities: list[bytes]) -> None:
        """Copy the elements that have changed for the first time, and save the others' states."""
        copies, masked = [], []
        for identity in identities:
            element = self.touched[identity]
            if is_new(element):
                self.unmasked[identity] = element
            elif (whole := self.unmasked.get(identity)) is not None:
                own_keys, was_rewritten = self._own_keys[identity], identity in self.rewritten
                self._earlier[identity] = _Earlier(state_of(whole), own_keys, was_rewritten)
            else:
                self.unmasked[identity] = whole = _unloaded_copy(element)
                if element.record is not None:
                    copies.append(whole)
                    masked.append(element.record)
        originals = await self._reader.originals(masked)
        for whole, original in zip(copies, originals, strict=True):
            load_record(whole, original)
        self._elements.weigh(len(copies))
        await self._elements.weigh_loaded([original.properties for original in originals])

    def _merge(self, identity: bytes, before: State, blind: Collection[str]) -> int:
        element, whole = self.touched[identity], self.unmasked[identity]
        update = differences(before[1], visible := element.current_properties())
        removals = {key: None for key in blind if key not in visible and key not in update}
        whole.properties = present({**whole.current_properties(), **update, **removals})
        if len(whole.properties) > self._limits.property_count_max:
            check_operation(CreateNode((), whole.properties), self._limits)
        self._own_keys[identity] = frozenset((*self._own_keys.get(identity, ()), *update))
        if blind:
            self.rewritten.add(identity)
        if type(element) is Node and type(whole) is Node and element.labels != before[0]:
            self._require_no_disclosure(element)
            whole.labels = element.labels
            self._relabelled.append(element)
        return len(removals)

    def _require_no_disclosure(self, node: Node) -> None:
        assert node.record is not None
        stored, labels = set(node.record.labels), set(node.current_labels())
        changes: dict[str, WriteAction] = {
            label: "set_label" if label in labels else "remove_label"
            for label in sorted(stored ^ labels)
        }
        is_named = self._policy.grants_by_name
        unnamed = {label: how for label, how in changes.items() if not is_named(how, label)}
        if self._reader.policy.nodes.reveals_keys(labels ^ unnamed.keys(), labels):
            needed = (words_of(action, Subject("nodes", (it,))) for it, action in unnamed.items())
            raise Forbidden(
                "Permission denied: this change of labels would reveal properties that are hidden "
                f"from your user. It needs a grant that names the label: {' or '.join(needed)}"
            )

    async def mask_again(self) -> None:
        """Apply the read policy to the nodes whose labels the previous statement has changed."""
        relabelled, self._relabelled = self._relabelled, []
        shows_key = self._reader.policy.nodes.shows_key
        async for nodes in in_slices(relabelled, RECORDS_AT_A_TIME):
            for node in nodes:
                labels, own_keys = node.current_labels(), self._own_keys[node.id]
                self._elements.weigh_properties(node.current_properties(), -1)
                node.properties = {
                    key: value
                    for key, value in self.unmasked[node.id].current_properties().items()
                    if key in own_keys or shows_key(labels, key)
                }
                self._elements.weigh_properties(node.properties)
                self.indexes.invalidate(node.id, node)

    async def undo_statement(self) -> None:
        await super().undo_statement()
        self._relabelled = []
        while len(self.unmasked) > len(self.touched):
            identity, _ = self.unmasked.popitem()
            self._own_keys.pop(identity, None)
            self.rewritten.discard(identity)
        async for states in in_slices(self._earlier.items(), RECORDS_AT_A_TIME):
            for identity, ((labels, properties), own_keys, was_rewritten) in states:
                whole, self._own_keys[identity] = self.unmasked[identity], own_keys
                whole.properties, whole.deleted = properties, False
                if isinstance(whole, Node):
                    whole.labels = labels
                if not was_rewritten:
                    self.rewritten.discard(identity)


def _require_independent(key: str, value: Value, intent: Intent) -> None:
    if value is None or any(has_read(key) for has_read in intent.reads):
        raise Forbidden(
            f"Permission denied: `{key[:100]}` is hidden from your user and reads as null, so this "
            "assignment would erase it. Leave the key out, set it without reading it, or REMOVE it"
        )


def _unloaded_copy(element: Element) -> Element:
    if isinstance(element, Relationship):
        return Relationship(element.id, element.type, element.source, element.target)
    return Node(element.id)
