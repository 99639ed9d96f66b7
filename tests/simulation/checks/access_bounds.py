"""Invariant: nobody gains a right by a step that is not meant to give one.

Only a grant, the revocation of a denial and a change of the data may give a client more. Each check
compares two views (``clients/access_probes.py``), and uses none of the product's own reasoning.
"""

from collections.abc import Iterable, Mapping
from typing import Final

from cluster_core.common.reports.activity import SYSTEM_DATABASE
from tests.simulation.clients.access_probes import Privilege, Right, View

__all__ = [
    "require_denials_kept",
    "require_no_gain",
    "require_only_home_gains",
    "require_unchanged",
]

_READS: Final = {"traverse", "read"}
_NODE_WRITES: Final = {"delete_element", "set_property", "set_label"}
_WRITES: Final = {"create_element", *_NODE_WRITES}
_INCLUDED: Final = {
    "access": {*_READS, *_WRITES, "create_index"},
    "traverse": _READS | _NODE_WRITES,
    "match": _READS,
    "write": _WRITES,
    "index": {"create_index"},
}
"""The actions that a denial forbids besides its own."""


def require_no_gain(
    before: View,
    after: View,
    *,
    sources: Mapping[str, str] | None = None,
    written: tuple[str, str] | None = None,
) -> None:
    """Assert that every right in ``after`` existed on the same data ``before``.

    A copy is compared with its source in ``sources``, and an alias with its target. ``written`` is
    the database and the node that the step has changed.

    A copy of the past must hide whatever its source hides now. But its nodes have their old labels,
    and the rules for writing follow those: writing to the copy changes nothing in the source.
    """

    def is_gain(right: Right) -> bool:
        database = after.targets.get(right.name, SYSTEM_DATABASE)
        source = (sources or {}).get(database, database)
        if right._replace(name=source) in before.rights or (database, right.node) == written:
            return False
        if right.action in _NODE_WRITES:
            return after.labels[database, right.node] == before.labels.get((source, right.node))
        return True

    gained = sorted(filter(is_gain, after.rights))
    assert not gained, f"access has widened: {_listed(gained)}"


def require_denials_kept(before: View, after: View) -> None:
    """Assert that no user can do under a name what a denial forbade under that name ``before``.

    The new target of an alias has other data and other grants, so nothing else can be compared.
    """

    def is_lifted(right: Right) -> bool:
        labels = after.labels.get((after.targets.get(right.name, ""), right.node), {"Item"})
        return any(_forbids(denial, right, labels) for denial in _denials_on(right, before))

    lifted = sorted(filter(is_lifted, after.rights))
    assert not lifted, f"a denial is lifted: {_listed(lifted)}"


def require_only_home_gains(before: View, after: View) -> None:
    """Assert that after an alias switch, only grants ``ON HOME`` give more in any database."""

    def is_excused(right: Right) -> bool:
        account = after.accounts.get(right.client)
        if account is None or after.targets.get(account.home, "") != after.targets.get(right.name):
            return False
        granted = {
            privilege.action
            for privilege in after.privileges
            if privilege.role in account.roles
            if (privilege.access, privilege.graph) == ("GRANTED", "HOME")
        }
        had_access = Right(right.client, after.targets[account.home], "access") in before.rights
        return bool(granted - {"access"} if had_access else granted)

    others = frozenset(right for right in after.rights if not is_excused(right))
    require_no_gain(before, after._replace(rights=others))


def require_unchanged(before: View, after: View) -> None:
    changed = [field for field in View._fields if getattr(before, field) != getattr(after, field)]
    assert not changed, f"a refused step has changed the {' and '.join(changed)}"


def _denials_on(right: Right, view: View) -> list[Privilege]:
    """Return the denials that bind the client of ``right`` under its name."""
    account = view.accounts.get(right.client)
    if account is None or "admin" in account.roles:
        return []
    database, home = (view.targets.get(name, name) for name in (right.name, account.home))
    graphs = {"*", database, "HOME"} if database == home else {"*", database}
    return [
        privilege
        for privilege in view.privileges
        if privilege.access == "DENIED"
        if privilege.role in account.roles and privilege.graph in graphs
    ]


def _forbids(denial: Privilege, right: Right, labels: set[str]) -> bool:
    return (
        right.action in {denial.action, *_INCLUDED.get(denial.action, ())}
        and denial.segment in {"database", "NODE(*)", *(f"NODE({label})" for label in labels)}
        and (denial.resource == f"property({right.key})" or "(" not in denial.resource)
    )


def _listed(rights: Iterable[Right]) -> str:
    return "; ".join(map(str, rights))
