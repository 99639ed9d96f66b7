"""Restore notes: where the restored definitions may differ from those of the restored moment.

Each note has the command that resolves it. Two states are compared as sets of *facts*, such as
"the user ada has the role reader".
"""

import shlex
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from functools import partial
from typing import Final, NamedTuple

from cluster_core.catalog.access.denials import Denial
from cluster_core.catalog.access.privilege_forms import Form, forms_of
from cluster_core.catalog.credentials import (
    BUILT_IN_ROLES,
    Accounts,
    ApiKey,
    Credentials,
    UserRole,
)
from cluster_core.common.cypher_names import backticked, expiry_command
from cluster_core.common.hlc import rfc3339
from cluster_core.common.reports.status import RestoreNote
from cluster_core.common.security.principals import GENERATED_PREFIX
from cluster_core.graph.indexes.definitions import IndexDefinition, name_of
from cluster_core.graph.model.temporal.types import Duration
from cluster_core.jobs.archive.manifests import Manifest, Span
from cluster_core.jobs.ingest.revocations import Revoked
from cluster_core.migrations.compatibility_level import LEVEL_LOST

__all__ = [
    "NO_CREDENTIALS",
    "NO_JOURNAL",
    "UNPROTECTED",
    "bounded",
    "of_administrators",
    "of_building",
    "of_credentials",
    "of_damage",
    "of_denials",
    "of_expiry",
    "of_indexes",
    "of_later",
    "of_level",
    "of_old_labels",
    "of_revocations",
    "of_searches",
    "policy_command",
]

NOTES_BYTES_MAX: Final = 256 << 10
"""The notes are part of the job, which is written to the meta log every second."""

NO_JOURNAL: Final = RestoreNote(
    "the indexes, constraints and denials are the source's current ones: any that were removed "
    "after the cloned moment are missing"
)

NO_CREDENTIALS: Final = RestoreNote(
    "the backup's users, roles and API keys are left out, since this cluster has its own "
    "credentials; a restore with --with-keys adds them"
)
UNPROTECTED: Final = RestoreNote(
    "the data needed a password or an API key, and is now open to every client, until you create "
    "a user or key"
)

_SET_PASSWORD: Final = "SET PASSWORD $password CHANGE NOT REQUIRED"


class _Fact(NamedTuple):
    subject: str
    add: str
    remove: str
    """Both are shell commands."""


def of_indexes(
    before: Iterable[IndexDefinition], after: Iterable[IndexDefinition], database: str, span: Span
) -> Iterator[RestoreNote]:
    """List how the indexes at the end of ``span`` differ, as restored into ``database``."""
    fact = partial(_index_fact, database)
    return _differences(map(fact, before), map(fact, after), span)


def of_building(constraints: Iterable[IndexDefinition], database: str) -> Iterator[RestoreNote]:
    for fact in map(partial(_index_fact, database), constraints):
        yield RestoreNote(f"{fact.subject} was still being built, and is not restored", fact.add)


def of_later(indexes: Iterable[IndexDefinition], database: str) -> Iterator[RestoreNote]:
    for fact in map(partial(_index_fact, database), indexes):
        yield RestoreNote(f"{fact.subject} is left out, since it was not yet in effect", fact.add)


def of_searches(indexes: Iterable[IndexDefinition], database: str) -> Iterator[RestoreNote]:
    if names := sorted(name_of(index) for index in indexes if index.search is not None):
        yield RestoreNote(
            f"each server builds the search indexes of the database {database} after it opens, and "
            f"searches wait for that: {', '.join(names)}. This waits for the build at one server",
            _cypher("CALL db.awaitIndexes()", database),
        )


def of_expiry(policies: Iterable[tuple[str, int]], database: str) -> Iterator[RestoreNote]:
    for index, after_ms in policies:
        yield RestoreNote(
            f"the expiry policy {index} of the database {database} is off, so that it deletes "
            "no restored data",
            policy_command(database, index, after_ms),
        )


def policy_command(database: str, index: str, after_ms: int) -> str:
    """Return the shell command that sets an expiry policy."""
    return _cypher(expiry_command(index, str(Duration(nanos=after_ms * 10**6))), database)


def of_credentials(before: Credentials, after: Credentials, span: Span) -> Iterator[RestoreNote]:
    """List how the credentials at the end of ``span`` differ."""
    yield from _differences(_facts(before), _facts(after), span)
    passwords = {user.name: user.password for user in before.accounts.users}
    for user in after.accounts.users:
        if passwords.get(user.name, user.password) != user.password:
            message = f"the password of the user {user.name} was changed {_during(span)}"
            yield RestoreNote(message, _set_password(user.name))


def of_revocations(original: Accounts, revoked: Revoked, newest: Accounts) -> Iterator[RestoreNote]:
    """List how the later revocations have changed ``original``. The commands run in this order."""
    for limited in revoked.keys:
        fact = _key_fact(limited.key, limited.databases)
        yield RestoreNote(f"{fact.subject} was revoked later, or lost a database", fact.add)
    old, new = (dict.fromkeys(_rights(it)) for it in (original, revoked.credentials.accounts))
    for fact in reversed(new):
        if fact not in old:
            yield RestoreNote(f"{fact.subject} is added, because of a later change", fact.remove)
    for fact in old:
        if fact not in new:
            yield RestoreNote(f"{fact.subject} was removed later, and is not restored", fact.add)
    names, uids = {user.name for user in newest.users}, newest.user_names()
    for user in revoked.with_later_password:
        message = f"the user {user.name} has a password that was set later"
        yield RestoreNote(message, _set_password(user.name))
    for user in revoked.suspended:
        what = (
            "replaced or suspended"
            if user.name in names or user.effective_uid in uids
            else "dropped"
        )
        message = f"the user {user.name} was {what} later, and is suspended"
        if user.effective_uid not in uids:
            message += ". If you activate it, its old password works again"
        yield RestoreNote(message, _cypher(f"ALTER USER {backticked(user.name)} SET STATUS ACTIVE"))


def of_denials(
    missing: Iterable[Denial], memberships: Sequence[tuple[str, str]], accounts: Accounts
) -> Iterator[RestoreNote]:
    """List the denials and the memberships in their roles that ``accounts`` lacks.

    A role that was generated for one user is of no use without that user.
    """
    roles, lacked = accounts.roles_by_name(), {role for _, role in memberships}
    for denial in missing:
        holder = UserRole(denial.role).changed([denial.privilege])
        fact = _privilege(next(forms_of(holder, accounts.user_names())), denial.role)
        if denial.role in roles:
            yield RestoreNote(f"{fact.subject} is added, to protect the restored data", fact.remove)
        elif denial.role in lacked or not denial.role.startswith(f"{GENERATED_PREFIX}user-"):
            create = _cypher(f"CREATE ROLE {backticked(denial.role)} IF NOT EXISTS")
            message = f"{fact.subject} is not restored, since the role does not exist"
            yield RestoreNote(message, f"{create} && {fact.add}")
    for user, role in memberships:
        message = f"the user {user} lacks the role {role}, and is not restricted by its denials"
        yield RestoreNote(message, _cypher(f"GRANT ROLE {backticked(role)} TO {backticked(user)}"))


def of_old_labels(barred: Iterable[Denial]) -> Iterator[RestoreNote]:
    """List the roles that are denied access to a copy of the past."""
    databases_by_role: defaultdict[str, list[str]] = defaultdict(list)
    for denial in barred:
        databases_by_role[denial.role].append(denial.rule.database)
    for role, databases in databases_by_role.items():
        names = ", ".join(map(backticked, databases))
        yield RestoreNote(
            f"the role {role} is denied access to {', '.join(databases)}: it has a read rule on a "
            "label, and the nodes there have their earlier labels. Repeat the later changes of "
            "labels, also on nodes that were deleted since, and then let the role in",
            _cypher(f"REVOKE DENY ACCESS ON DATABASE {names} FROM {backticked(role)}"),
        )


def of_damage(readable: Span) -> RestoreNote:
    time = rfc3339(readable.upto)
    return RestoreNote(
        f"a backup after {time} is damaged, so what was revoked since is valid again"
    )


def of_administrators(kept: Credentials) -> Iterator[RestoreNote]:
    names = [f"API key {key.id} {key.name}" for key in kept.keys]
    for name in (*names, *(f"user {user.name}" for user in kept.accounts.users)):
        yield RestoreNote(f"the {name} is a later administrator, since no earlier one is left")


def of_level(backup: Manifest) -> list[RestoreNote]:
    return [RestoreNote(LEVEL_LOST)] if backup.had_level else []


def bounded(notes: list[RestoreNote]) -> tuple[RestoreNote, ...]:
    size = 0
    for count, note in enumerate(notes):
        size += len(note.message) + len(note.command or "")
        if size > NOTES_BYTES_MAX:
            return *notes[:count], RestoreNote(f"{len(notes) - count:,} more notes are omitted")
    return tuple(notes)


def _differences(
    before: Iterable[_Fact], after: Iterable[_Fact], span: Span
) -> Iterator[RestoreNote]:
    """A fact follows those that it depends on, so the commands can run in this order."""
    old, new = dict.fromkeys(before), dict.fromkeys(after)
    for fact in reversed(new):
        if fact not in old:
            yield RestoreNote(f"{fact.subject} was added {_during(span)}", fact.remove)
    for fact in old:
        if fact not in new:
            yield RestoreNote(f"{fact.subject} was removed {_during(span)}", fact.add)


def _during(span: Span) -> str:
    return (
        f"between {rfc3339(span.after or 0)} and {rfc3339(span.upto)}; if after the restored moment"
    )


def _index_fact(database: str, definition: IndexDefinition) -> _Fact:
    """The query engine imports numpy, which a server does not need to start."""
    from cluster_core.cypher.procedures.indexes import create_statement
    from cluster_core.cypher.store import Index

    index = Index.of(definition)
    kind = "constraint" if index.is_constraint else "index"
    add, remove = create_statement(index), f"DROP {kind.upper()} {backticked(index.name)}"
    subject = f"the {kind} {index.name} of the database {database}"
    return _Fact(subject, _cypher(add, database), _cypher(remove, database))


def _key_fact(key: ApiKey, databases: Iterable[str]) -> _Fact:
    options = [f"--role={key.role}", *(f"--database={name}" for name in databases)]
    add = shlex.join(["kotoba", "keys", "create", *options, "--", key.name])
    return _Fact(f"the API key {key.id} {key.name}", add, f"kotoba keys revoke {key.id}")


def _facts(credentials: Credentials) -> Iterator[_Fact]:
    accounts = credentials.accounts
    scoped = [(key, ()) for key in credentials.keys]
    for key, databases in (*scoped, *((it.key, it.databases) for it in accounts.limited_keys)):
        yield _key_fact(key, databases)
    for user in accounts.users:
        subject, name = f"the user {user.name}", f"USER {backticked(user.name)}"
        yield _fact(subject, f"CREATE {name} {_SET_PASSWORD}", f"DROP {name}")
        if user.is_suspended:
            status = f"ALTER {name} SET STATUS"
            yield _fact(f"the suspension of {subject}", f"{status} SUSPENDED", f"{status} ACTIVE")
        if user.home is not None:
            add = f"ALTER {name} SET HOME DATABASE {backticked(user.home)}"
            yield _fact(f"the home of {subject}", add, f"ALTER {name} REMOVE HOME DATABASE")
    for alias in accounts.aliases:
        form = f"ALIAS {backticked(alias.name)} FOR DATABASE"
        add = f"CREATE {form} {backticked(alias.target)}"
        yield _fact(f"the alias {alias.name} of {alias.target}", add, f"DROP {form}")
    yield from _rights(accounts)


def _rights(accounts: Accounts) -> Iterator[_Fact]:
    user_names = accounts.user_names()
    for role in accounts.roles_by_name().values():
        if role.name not in BUILT_IN_ROLES:
            name = backticked(role.name)
            yield _fact(f"the role {role.name}", f"CREATE ROLE {name}", f"DROP ROLE {name}")
        for form in forms_of(role, user_names):
            yield _privilege(form, role.name)
    for user in accounts.users:
        for name in user.roles:
            subject = f"the role {name} of the user {user.name}"
            yield _granted(subject, f"ROLE {backticked(name)}", user.name)


def _privilege(form: Form, role: str) -> _Fact:
    """A plain ``REVOKE`` of a grant to read would also remove its denial."""
    prefix = {"GRANTED": "", "DENIED": "DENY ", "REVOKED": "the revocation of "}[form.access]
    subject, name = f"{prefix}{form.text} of the role {role}", backticked(role)
    return _fact(subject, form.command(name), form.command(name, undoes=True))


def _granted(subject: str, what: str, holder: str) -> _Fact:
    name = backticked(holder)
    return _fact(subject, f"GRANT {what} TO {name}", f"REVOKE {what} FROM {name}")


def _fact(subject: str, add: str, remove: str) -> _Fact:
    return _Fact(subject, _cypher(add), _cypher(remove))


def _set_password(user: str) -> str:
    return _cypher(f"ALTER USER {backticked(user)} {_SET_PASSWORD}")


def _cypher(statement: str, database: str = "") -> str:
    options = ("--database", database) if database else ()
    needs_password = statement.endswith(_SET_PASSWORD)
    command = shlex.join(["kotoba", *options, "cypher", statement])
    return command + ' --param password="$PASSWORD"' * needs_password
