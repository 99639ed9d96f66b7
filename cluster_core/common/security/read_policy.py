"""Read policy: the elements and properties of one database that a *restricted* user may see.

The rules are Neo4j's:

1. A node is visible, with all its labels, if ``TRAVERSE`` is granted on one of them and denied on
   none. A rule on ``*`` also covers nodes without a label.
2. A relationship follows the same rule by its type, and both its ends must be visible.
3. A property follows the same rule with ``READ``. A hidden property is absent.

In a read of the past, a node must pass these rules with its labels of that time, and again with its
latest ones.

**The invariant:** a restricted user gets an administrator's answer on a copy of the graph without
the hidden data. It is enforced at the two places where a statement reads: the store
(``statements/reads/restricted_reader.py``) and the column cache (``columns/reads/restricted.py``).
"""

from collections.abc import Collection
from dataclasses import dataclass
from functools import cached_property, lru_cache
from typing import Final, Literal, NamedTuple, Protocol

__all__ = ["ElementPolicy", "ReadPolicy", "ReadRule", "Scope"]

_LABEL_SETS_MAX: Final = 64


class ReadRule(NamedTuple):
    """One grant or denial. None stands for ``*``."""

    is_denial: bool
    action: Literal["traverse", "read"]
    of: Literal["nodes", "edges"]
    name: str | None = None
    """A label or a type."""
    key: str | None = None
    """A property, for ``read``."""


@dataclass(frozen=True)
class ReadPolicy:
    """The rules of all roles of a user. Policies with the same rules are equal.

    >>> policy = ReadPolicy(frozenset([
    ...     ReadRule(False, "traverse", "nodes"),
    ...     ReadRule(False, "read", "nodes"),
    ...     ReadRule(True, "read", "nodes", "Employee", "salary"),
    ... ]))
    >>> policy.nodes.shows(["Person", "Employee"])
    True
    >>> policy.nodes.shows_key(["Person", "Employee"], "salary")
    False
    """

    rules: frozenset[ReadRule]

    @cached_property
    def nodes(self) -> ElementPolicy:
        return ElementPolicy(self.rules, "nodes")

    @cached_property
    def edges(self) -> ElementPolicy:
        return ElementPolicy(self.rules, "edges")

    @cached_property
    def labels(self) -> list[str]:
        """The labels on which the visibility of anything depends."""
        return sorted({rule.name for rule in self.rules if rule.of == "nodes" and rule.name})

    @cached_property
    def may_hide_edges(self) -> bool:
        return not (self.nodes.shows_matches(()) and self.edges.shows_matches(()))

    def of(self, elements: Literal["nodes", "edges"]) -> ElementPolicy:
        return self.nodes if elements == "nodes" else self.edges

    def may_hide_more_than(self, earlier: ReadPolicy | None) -> bool:
        """Return True if a denial was added, or a grant removed."""
        return earlier is None or any(
            rule.is_denial == (rule in self.rules) for rule in self.rules ^ earlier.rules
        )


class _Rule(Protocol):
    @property
    def is_denial(self) -> bool: ...

    @property
    def name(self) -> str | None: ...


class Scope(NamedTuple):
    """The labels or types on which one action is granted, and denied."""

    granted: frozenset[str | None]
    denied: frozenset[str | None]

    @classmethod
    def of(cls, rules: Collection[_Rule]) -> Scope:
        granted = frozenset(rule.name for rule in rules if not rule.is_denial)
        return cls(granted, frozenset(rule.name for rule in rules if rule.is_denial))

    def allows(self, names: Collection[str]) -> bool:
        covering = None, *names
        return not self.granted.isdisjoint(covering) and self.denied.isdisjoint(covering)

    def allows_supersets(self, names: Collection[str]) -> bool | None:
        """Return the answer for all sets that contain ``names``, or None if they differ."""
        if not self.granted or not self.denied.isdisjoint((None, *names)):
            return False
        return True if not self.denied and self.allows(names) else None


class ElementPolicy:
    """The policy for nodes, or for relationships apart from their ends.

    ``names`` are all labels of a node, or the type of a relationship. ``searched`` are those that a
    search requires. Its matches may have more, so None then means that the answer depends on them.
    """

    def __init__(self, rules: Collection[ReadRule], of: Literal["nodes", "edges"]) -> None:
        own = [rule for rule in rules if rule.of == of]
        by_key: dict[str | None, list[ReadRule]] = {None: []}
        for rule in own:
            if rule.action == "read":
                by_key.setdefault(rule.key, []).append(rule)
        self.depends_on_names = any(rule.name is not None for rule in own)
        self._has_one_name = of == "edges"
        self._traverse = Scope.of([rule for rule in own if rule.action == "traverse"])
        self._read = {key: Scope.of(named + by_key[None]) for key, named in by_key.items()}
        self.exceptions = lru_cache(_LABEL_SETS_MAX)(self._exceptions)

    def shows(self, names: Collection[str]) -> bool:
        return self._traverse.allows(names)

    def shows_key(self, names: Collection[str], key: str) -> bool:
        return self._read.get(key, self._read[None]).allows(names)

    def _exceptions(self, names: tuple[str, ...]) -> tuple[bool, frozenset[str | None]]:
        """Return :meth:`shows_key` for most keys, and the keys with the other answer."""
        usual = self._read[None].allows(names)
        return usual, frozenset(
            key for key, scope in self._read.items() if scope.allows(names) != usual
        )

    def shows_all_keys(self, names: Collection[str]) -> bool:
        return all(scope.allows(names) for scope in self._read.values())

    def hides_more(self, before: Collection[str], after: Collection[str]) -> bool:
        """Return True if this change of a node's labels hides anything that was visible."""
        scopes = self._traverse, *self._read.values()
        return self.shows(before) and any(
            scope.allows(before) and not scope.allows(after) for scope in scopes
        )

    def reveals_keys(self, before: Collection[str], after: Collection[str]) -> bool:
        """Return True if this change of a node's labels makes a hidden key readable."""
        scopes = self._read.values()
        return any(scope.allows(after) and not scope.allows(before) for scope in scopes)

    def shows_matches(self, searched: Collection[str]) -> bool | None:
        return self._for_matches(self._traverse, searched)

    def shows_key_of_matches(self, searched: Collection[str], key: str) -> bool | None:
        """Answer for the visible matches, which have no label on which traversal is denied."""
        granted, denied = self._read.get(key, self._read[None])
        return self._for_matches(Scope(granted, denied - self._traverse.denied), searched)

    def matches_hiding(self, searched: tuple[str, ...], key: str) -> list[tuple[str, ...]]:
        """Return the names of searches that cover the visible matches whose ``key`` is hidden."""
        granted, hiding = self._read.get(key, self._read[None])
        if granted.isdisjoint((None, *searched)):
            hiding |= self._traverse.granted - granted
        narrowed = ({name, *searched} for name in hiding - self._traverse.denied)
        return sorted({tuple(sorted(filter(None, names))) for names in narrowed})

    def _for_matches(self, scope: Scope, searched: Collection[str]) -> bool | None:
        if self._has_one_name and searched:
            return scope.allows(searched)
        return scope.allows_supersets(searched)
