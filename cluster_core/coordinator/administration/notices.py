"""Notifications about a command that has no effect, or another than the apparent one.

Indirect effects are found by comparing the accounts before and after, whatever the command was.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from itertools import product
from typing import Any, Final

from msgspec.structs import replace

from cluster_core.catalog.access.denials import denials_in
from cluster_core.catalog.access.principals import Principals
from cluster_core.catalog.access.privilege_forms import form_of_rule, impersonations
from cluster_core.catalog.access.role_rules import covering, rules_of
from cluster_core.catalog.credentials import (
    ADMIN,
    DBMS,
    HOME_DATABASE,
    PUBLIC,
    Accounts,
    ActionRule,
    Credentials,
    User,
)
from cluster_core.common.reports.activity import SYSTEM_DATABASE
from cluster_core.common.reports.deployment import Notice
from cluster_core.common.scheduling.scheduler import give_way
from cluster_core.common.security.action_policy import pattern_of
from cluster_core.common.security.actions import ACTIONS, EXECUTION
from cluster_core.common.security.principals import ALL_DATABASES, GENERATED_PREFIX
from cluster_core.coordinator.administration.context import Request
from cluster_core.cypher.procedures.registry import PROCEDURES, user_defined_functions

__all__ = ["review_accounts", "review_names", "review_rules", "review_switch"]

_SHOWN_MAX: Final = 20
_FINDINGS: Final[dict[str, tuple[Notice, str]]] = {
    "held": ("already assigned", "Already in effect"),
    "not held": ("not assigned", "REVOKE removes only what was given in the same words. Not given"),
    "covered": ("surprise", "A broader rule of the same role stays in effect"),
    "outweighed": ("surprise", "A denial of the same role outweighs the grant"),
    "no database": ("surprise", "Check the spelling. These databases do not exist"),
    "no user": ("surprise", "Check the spelling. No native user has these names"),
    "no routine": ("surprise", "These names match no procedure or user-defined function"),
    "no graph": ("surprise", "Every user may access this database, and it has no graph"),
    "no access": (
        "surprise",
        "Grants on a database count only with ACCESS, which these users lack",
    ),
    "restricted write": (
        "surprise",
        "These users now write within their rules, and only with Cypher, not with the JSON API",
    ),
    "exempt": ("surprise", "Denials do not apply to these users, who have the role admin"),
    "unbound": (
        "surprise",
        "These users are no longer bound by the denials of a role that they lost, only by those of "
        "their other roles",
    ),
    "moved": ("surprise", "Denials on the home database no longer cover the former home of"),
    "left home": (
        "lost",
        "Grants on the home database, such as PUBLIC's ACCESS, no longer cover the former home of",
    ),
    "copy": ("surprise", "A copy of admin administers nothing. Grant privileges ON DBMS to"),
    "token": (
        "surprise",
        "Single sign-on finds roles by name, so its users lose the grants and the denials, or are "
        "refused. Update the provider's groups or their mapping for",
    ),
}
"""Each description ends with a list of its subjects."""


def _report(request: Request, findings: Iterable[tuple[str, str]], *, named: bool = True) -> None:
    subjects: defaultdict[str, set[str]] = defaultdict(set)
    for finding, subject in findings:
        subjects[finding].add(subject)
    for finding, names in sorted(subjects.items()):
        notice, text = _FINDINGS[finding]
        request.notify(notice, f"{text}: {_listed(names, named=named)}.")


def _listed(names: Collection[str], *, named: bool) -> str:
    if not named:
        return f"{len(names)} that you may not list"
    more = f" and {len(names) - _SHOWN_MAX} more" if len(names) > _SHOWN_MAX else ""
    return ", ".join(sorted(names)[:_SHOWN_MAX]) + more


# The privileges in a command.


def review_rules(
    request: Request,
    before: Accounts,
    rules: set[ActionRule],
    roles: Sequence[str],
    *,
    revokes: bool,
) -> None:
    """Report the rules whose assignment or revocation changes nothing."""
    known, user_names = before.roles_by_name(), before.user_names()
    findings = (
        (finding, form_of_rule(rule).command(role.name))
        for role in (known[name] for name in known.keys() & roles)
        for held in [rules_of(role).union(impersonations(role, user_names))]
        for finding, rule in (_of_revocation if revokes else _of_assignment)(rules, held)
    )
    _report(request, findings)


def _of_assignment(
    rules: set[ActionRule], held: set[ActionRule]
) -> Iterator[tuple[str, ActionRule]]:
    yield from product(["held"], rules & held)
    for grant in (rule for rule in rules if not rule.is_denial):
        yield from product(["outweighed"], held & covering(grant, is_denial=True))


def _of_revocation(
    rules: set[ActionRule], held: set[ActionRule]
) -> Iterator[tuple[str, ActionRule]]:
    """A name counts as revoked if its grant or its denial was, on either kind of element."""
    seen, kept = {(rule.database, rule.name, rule.key) for rule in rules & held}, held - rules
    for rule in sorted(rules):
        if rule in held:
            yield from product(["covered"], kept & covering(rule, is_denial=rule.is_denial))
        elif (rule.database, rule.name, rule.key) not in seen:
            yield "not held", rule


async def review_names(
    request: Request,
    accounts: Accounts,
    action: str,
    databases: Sequence[str],
    names: Sequence[str],
) -> None:
    """Report the databases, users, procedures and functions that do not exist."""
    findings: list[tuple[str, str]] = []
    if named := set(databases) - {ALL_DATABASES, HOME_DATABASE, DBMS, SYSTEM_DATABASE}:
        existing = await request.catalog.databases.recent(request.deadline)
        findings += product(["no database"], named - {info.name for info in existing})
    if ACTIONS[action].qualifier == "users":
        findings += product(["no user"], set(names) - {"", *accounts.user_names().values()})
    elif SYSTEM_DATABASE in databases:
        findings.append(("no graph", SYSTEM_DATABASE))
    elif action in EXECUTION:
        routines = [*PROCEDURES] if action == "execute_procedure" else user_defined_functions()
        for glob in filter(None, names):
            if not any(map(pattern_of([glob]).match, routines)):
                findings.append(("no routine", glob))
            await give_way()
    _report(request, findings)


# The switch of an alias.


async def review_switch(request: Request, name: str, before: str, after: str) -> None:
    """Report whose privileges change, now that ``name`` stands for ``after`` and not ``before``.

    A name that is no alias stands for itself. Rules that name a database stay with it, so clients
    of the alias may lose them. Rules ``ON HOME`` follow the alias, so the old target loses them.
    The switch has lifted no denial that binds anybody (``catalog/access/alias_switch.py``).

    A client that may not list the roles and users learns only their number.
    """
    if before == after:
        return
    accounts = request.catalog.credentials.listed_accounts
    rules = {role.name: rules_of(role) for role in accounts.roles_by_name().values()}
    if after != name:
        await _review_new_target(request, accounts, rules, before, after, is_new=before == name)
    if before != name:
        findings: list[tuple[str, str]] = []
        for user in accounts.users:
            if user.home == name and ADMIN not in user.roles:
                held = {rule for role in (*user.roles, PUBLIC) for rule in rules.get(role, ())}
                if not all(rule.is_denial for rule in _uncovered(held, HOME_DATABASE, before)):
                    findings.append(("left home", user.name))
                await give_way()
        _report(request, findings, named=request.may("show_privilege", "show_user"))


async def _review_new_target(
    request: Request,
    accounts: Accounts,
    rules: Mapping[str, set[ActionRule]],
    before: str,
    after: str,
    *,
    is_new: bool,
) -> None:
    """A new alias has no clients yet that the denials of its target could surprise."""
    denied, granted, newly_denied = set[str](), set[str](), set[str]()
    for role, held in rules.items():
        for rule in _uncovered(held, before, after):
            (denied if rule.is_denial else granted).add(role)
        if not is_new and any(rule.is_denial for rule in _uncovered(held, after, before)):
            newly_denied.add(role)
        await give_way()
    keys = {
        limited.key.name
        for limited in accounts.limited_keys
        if before in limited.databases and after not in limited.databases
    }
    sees_rules = request.may("show_privilege")
    changes: tuple[tuple[Notice, str, str, str, set[str], bool], ...] = (
        ("surprise", "roles have denials", before, after, denied, sees_rules),
        ("lost", "roles have grants", before, after, granted, sees_rules),
        ("lost", "roles have denials", after, before, newly_denied, sees_rules),
        ("lost", "API keys have privileges", before, after, keys, request.client.is_admin),
    )
    for notice, what, with_them, without, names, named in changes:
        if names:
            request.notify(
                notice,
                f"Privileges belong to the target of an alias. These {what} on `{with_them}` that "
                f"they lack on `{without}`: {_listed(names, named=named)}.",
            )


def _uncovered(held: set[ActionRule], scope: str, database: str) -> Iterator[ActionRule]:
    """Yield the rules on ``scope`` that no rule on ``database`` or on all databases includes."""
    for rule in held:
        if rule.database == scope and held.isdisjoint(
            covering(replace(rule, database=database), is_denial=rule.is_denial)
        ):
            yield rule


# The effects of any command.


async def review_accounts(
    request: Request, command: str, arguments: Mapping[str, Any], before: Accounts, after: Accounts
) -> None:
    table = request.catalog.credentials
    old, new = (table.resolved(Credentials(accounts=accounts)) for accounts in (before, after))
    findings = [*_of_roles(request, command, arguments, old, new)]
    changed = {name for name, role in new.roles.items() if role != old.roles.get(name)}
    old_denials, new_denials = _denials_by_role(before), _denials_by_role(after)
    for user in after.users:
        earlier = old.users.get(user.name)
        if earlier is None or (earlier == user and changed.isdisjoint((*user.roles, PUBLIC))):
            continue
        has_moved = old.home_database(earlier.home) != new.home_database(user.home)
        found = [
            *_new_caveats(old, earlier, new, user),
            *_of_denials(old_denials, earlier, new_denials, user, has_moved=has_moved),
        ]
        findings += product(found, [user.name])
        await give_way()
    _report(request, findings)


def _of_roles(
    request: Request, command: str, arguments: Mapping[str, Any], old: Principals, new: Principals
) -> Iterator[tuple[str, str]]:
    if command in ("GRANT ROLE", "REVOKE ROLE"):
        for name in set(arguments["users"]):
            given, held = set(arguments["roles"]), {*old.users[name].roles, PUBLIC}
            finding = "held" if command == "GRANT ROLE" else "not held"
            if idle := given & held if finding == "held" else given - held:
                yield finding, f"GRANT ROLE {', '.join(sorted(idle))} TO {name}"
    if arguments.get("copy_of") == ADMIN:
        yield "copy", arguments["name"]
    gone = [it for it in old.roles.keys() - new.roles.keys() if not it.startswith(GENERATED_PREFIX)]
    if gone and request.catalog.has_single_sign_on():
        yield from product(["token"], gone)


def _new_caveats(old: Principals, earlier: User, new: Principals, user: User) -> Iterator[str]:
    before = old.effective((*earlier.roles, PUBLIC), earlier.home).caveats
    after = new.effective((*user.roles, PUBLIC), user.home).caveats
    for database in before.keys() | after.keys():
        caveat = after.get(database, after[ALL_DATABASES])
        if caveat and caveat != before.get(database, before[ALL_DATABASES]):
            yield caveat


def _denials_by_role(accounts: Accounts) -> dict[str, set[ActionRule]]:
    denials: defaultdict[str, set[ActionRule]] = defaultdict(set)
    for denial in denials_in(accounts):
        denials[denial.role].add(denial.rule)
    return denials


def _of_denials(
    old: Mapping[str, Collection[ActionRule]],
    earlier: User,
    new: Mapping[str, Collection[ActionRule]],
    user: User,
    *,
    has_moved: bool,
) -> Iterator[str]:
    before = {rule for role in earlier.roles for rule in old[role]}
    after = {rule for role in user.roles for rule in new[role]}
    if ADMIN in user.roles:
        added = after - before if ADMIN in earlier.roles else after
        if any(rule.action != "impersonate" for rule in added):
            yield "exempt"
    elif user.roles != earlier.roles and before.difference(after, new[PUBLIC]):
        yield "unbound"
    elif has_moved and any(rule.database == HOME_DATABASE for rule in after.union(new[PUBLIC])):
        yield "moved"
