"""Credential replication: what a primary removes stays removed through every change of roles.

A standby *borrows* its primary's keys, users, roles and aliases (``catalog/access/borrowing.py``),
and drops each when the primary does. It may also have its *own*, such as the key that the primary
will need to follow it. They reach the other cluster at a switchover, so:

1. A former primary has none of its own. Its successor may have removed any of them.
2. A new standby drops those that its primary remembers having removed.
3. The standby state lists the rest.

A cluster that was fenced by a promotion still serves its data, and the promotion may have lost its
last denials. It therefore takes over its successor's removals, but no grants.
"""

from collections.abc import Collection
from typing import Final

from msgspec.structs import replace

from cluster_core.catalog.access.borrowing import borrowed_labels, mark_borrowed
from cluster_core.catalog.access.common_rights import common_accounts
from cluster_core.catalog.access.credential_table import CredentialTable
from cluster_core.catalog.credentials import Accounts, Credentials
from cluster_core.replication.evaluation import Draft, Evaluation

__all__ = ["borrow", "disown", "mark_all_borrowed", "restrict"]

_EVERY_LABEL: Final = "*"
"""Among the borrowed labels, this also covers what is created before the cluster follows."""


def borrow(
    table: CredentialTable,
    draft: Draft,
    evaluation: Evaluation,
    primary: Credentials,
    removed: Collection[str] = (),
) -> tuple[str, ...]:
    """Mirror the primary's credentials as part of ``draft``, and describe the standby's own.

    The primary's entry replaces a namesake. Own aliases go, since they could hide its databases.
    """
    before, primary = table.proposed(evaluation), table.converted(primary)
    borrowed, labels = borrowed_labels(evaluation.plain), primary.labels()
    dropping = {*(before.labels() if _EVERY_LABEL in borrowed else borrowed), *removed}
    if primary.is_open:  # it brings no administrator, and a cluster never opens again
        dropping -= {*before.administrators().labels()}
    own = Credentials(before.keys, replace(before.accounts, aliases=()))
    after = own.overlaid(primary, dropping)
    if table.put(draft, evaluation, after) and labels != borrowed:
        mark_borrowed(draft, labels)
    return _described(after.overlaid(Credentials(), labels))


def mark_all_borrowed(table: CredentialTable, draft: Draft, evaluation: Evaluation) -> None:
    """Give the new primary control of all credentials, at a handover."""
    mark_borrowed(draft, table.proposed(evaluation).labels())


def disown(table: CredentialTable, draft: Draft, evaluation: Evaluation) -> None:
    """Let the next primary replace all credentials that this cluster has by then.

    Until then, an administrator that its successor has removed could create others here.
    """
    mark_borrowed(draft, [*table.proposed(evaluation).labels(), _EVERY_LABEL])


def restrict(
    table: CredentialTable, draft: Draft, evaluation: Evaluation, successor: Credentials
) -> None:
    """Keep only the keys, users and grants that ``successor`` has too, and add its denials.

    Its administrators are added, so that somebody can still save the lost writes.
    """
    before, successor = table.converted(table.proposed(evaluation)), table.converted(successor)
    ours, theirs = (Accounts(roles=it.accounts.roles) for it in (before, successor))
    roles = common_accounts(ours, theirs).roles
    common = before.without(before.without(successor))
    accounts = replace(common.accounts, roles=roles, aliases=before.accounts.aliases)
    after = Credentials(common.keys, accounts).overlaid(successor.administrators())
    table.put(draft, evaluation, after)


def _described(credentials: Credentials) -> tuple[str, ...]:
    accounts = credentials.accounts
    keys = (*credentials.keys, *(limited.key for limited in accounts.limited_keys))
    return (
        *(f"key {key.id} ({key.name})" for key in keys),
        *(f"user {user.name}" for user in accounts.users),
        *(f"role {role.name}" for role in accounts.roles),
    )
