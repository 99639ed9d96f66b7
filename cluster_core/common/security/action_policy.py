"""Action policy: decides the actions that depend on the name of a procedure, function or user."""

import fnmatch
import re
from collections.abc import Collection
from dataclasses import dataclass
from functools import cached_property
from typing import Final, NamedTuple

from cluster_core.common.security.actions import DESCENDANTS, EXECUTION

__all__ = ["EXECUTES_ALL", "ActionPolicy", "NamedRule", "pattern_of"]


class NamedRule(NamedTuple):
    """One grant or denial. An empty name or database stands for ``*``."""

    is_denial: bool
    action: str
    name: str = ""
    database: str = ""


@dataclass(frozen=True)
class ActionPolicy:
    """The rules of all roles of a user.

    >>> policy = ActionPolicy(frozenset([
    ...     NamedRule(False, "dbms_actions"),
    ...     NamedRule(True, "execute_procedure", "apoc.export.*"),
    ... ]))
    >>> [policy.allows("execute_procedure", name) for name in ("db.ping", "apoc.export.csv.all")]
    [True, False]
    """

    rules: frozenset[NamedRule]

    def allows(self, action: str, name: str, database: str = "") -> bool:
        is_granted = self._matches(False, action, name, database)
        return is_granted and not self.denies(action, name, database)

    def denies(self, action: str, name: str = "", database: str = "") -> bool:
        return self._matches(True, action, name, database)

    @cached_property
    def executes_all(self) -> bool:
        return all(
            ("", "") in self._subjects.get((False, action), ())
            and (True, action) not in self._subjects
            for action in EXECUTION
        )

    def of_execution(self) -> ActionPolicy:
        """Return this policy, reduced to procedures and functions."""
        rules = (
            rule._replace(action=action)
            for rule in self.rules
            for action in DESCENDANTS[rule.action].intersection(EXECUTION)
        )
        return ActionPolicy(frozenset(rules))

    def grants_any(self, action: str) -> bool:
        return (False, action) in self._subjects

    def _matches(self, is_denial: bool, action: str, name: str, database: str) -> bool:
        if (subjects := self._subjects.get((is_denial, action))) is None:
            return False
        if not subjects.isdisjoint((("", ""), (name, ""), ("", database), (name, database))):
            return True
        return action in EXECUTION and bool(self._globs[is_denial, action].match(name))

    @cached_property
    def _subjects(self) -> dict[tuple[bool, str], set[tuple[str, str]]]:
        """The names and databases on which each action is granted, and denied."""
        subjects: dict[tuple[bool, str], set[tuple[str, str]]] = {}
        for rule in self.rules:
            for action in DESCENDANTS[rule.action]:
                subjects.setdefault((rule.is_denial, action), set()).add((rule.name, rule.database))
        return subjects

    @cached_property
    def _globs(self) -> dict[tuple[bool, str], re.Pattern[str]]:
        return {
            (is_denial, action): pattern_of([glob for glob, _ in subjects])
            for (is_denial, action), subjects in self._subjects.items()
            if action in EXECUTION
        }


def pattern_of(globs: Collection[str]) -> re.Pattern[str]:
    """Match any of ``globs``, whose only wildcards are ``*`` and ``?``, ignoring case."""
    patterns = (fnmatch.translate(glob.replace("[", "[[]")) for glob in globs)
    return re.compile("|".join(patterns), re.IGNORECASE)


EXECUTES_ALL: Final = ActionPolicy(frozenset(NamedRule(False, action) for action in EXECUTION))
"""The policy of an API key, and of a user without such rules."""
