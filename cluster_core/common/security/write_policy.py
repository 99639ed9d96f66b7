"""Write policy: the changes that a *restricted writer* may make in one database.

An action is allowed on an element if it is granted on the type or on one of the labels, and denied
on none. A rule on ``*`` also covers nodes without a label. Creating a node needs a grant for each
of its labels: one granted label would otherwise let a user create nodes of any other.
"""

from collections.abc import Collection
from dataclasses import dataclass
from functools import cached_property
from typing import Final, Literal, NamedTuple, get_args

from cluster_core.common.security.read_policy import Scope

__all__ = ["ALL_WRITES", "WriteAction", "WritePolicy", "WriteRule"]

WriteAction = Literal["create", "delete", "set_label", "remove_label", "set_property"]
_Elements = Literal["nodes", "edges"]
_NOWHERE: Final = Scope(frozenset(), frozenset())


class WriteRule(NamedTuple):
    """One grant or denial. None stands for ``*``."""

    is_denial: bool
    action: WriteAction
    of: _Elements
    name: str | None = None
    """A label or a type. For ``set_label`` and ``remove_label``, the label that changes."""
    key: str | None = None
    """A property, for ``set_property``."""


ALL_WRITES: Final = frozenset(
    WriteRule(False, action, of)
    for action in get_args(WriteAction)
    for of in get_args(_Elements)
    if of == "nodes" or action not in ("set_label", "remove_label")
)
"""The rules that ``GRANT WRITE`` stands for."""


@dataclass(frozen=True)
class WritePolicy:
    """The rules of all roles of a user. Policies with the same rules are equal.

    >>> policy = WritePolicy(frozenset([
    ...     WriteRule(False, "create", "nodes", "Person"),
    ...     WriteRule(False, "set_property", "nodes", "Person"),
    ...     WriteRule(True, "set_property", "nodes", "Employee", "salary"),
    ... ]))
    >>> policy.allows("set_property", "nodes", ["Person", "Employee"], "name")
    True
    >>> policy.allows("set_property", "nodes", ["Person", "Employee"], "salary")
    False
    >>> policy.allows("create", "nodes", ["Person", "Employee"])
    False
    """

    rules: frozenset[WriteRule]

    def allows(
        self, action: WriteAction, of: _Elements, names: Collection[str], key: str | None = None
    ) -> bool:
        """``names`` are all labels of a node, a relationship's type, or the label that changes."""
        scope = self._scopes.get((action, of, key)) or self._scopes.get(
            (action, of, None), _NOWHERE
        )
        if action == "create" and len(names) > 1:
            return all(scope.allows((name,)) for name in names)
        return scope.allows(names)

    def grants_by_name(self, action: WriteAction, label: str) -> bool:
        """Return True if a grant of ``set_label`` or ``remove_label`` names ``label``."""
        return WriteRule(False, action, "nodes", label) in self.rules

    @cached_property
    def _scopes(self) -> dict[tuple[WriteAction, _Elements, str | None], Scope]:
        """The scope of a key includes the rules on all keys."""
        groups: dict[tuple[WriteAction, _Elements, str | None], list[WriteRule]] = {}
        for rule in self.rules:
            groups.setdefault((rule.action, rule.of, rule.key), []).append(rule)
        return {
            (action, of, key): Scope.of(rules + groups.get((action, of, None), []))
            for (action, of, key), rules in groups.items()
        }
