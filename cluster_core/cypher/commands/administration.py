"""Administration commands as programs. The deployment executes them; this evaluates arguments.

A command's program is not cached, because it may hold a password.
"""

from collections.abc import Callable, Mapping
from typing import Final

from cluster_core.common.reports.activity import SYSTEM_DATABASE
from cluster_core.common.security.actions import ACTIONS, ADMINISTRATION
from cluster_core.common.security.principals import UNRESTRICTED, Principal
from cluster_core.cypher.errors import syntax_error
from cluster_core.cypher.functions import FunctionContext
from cluster_core.cypher.governor import ResourceGovernor
from cluster_core.cypher.notifications import NOTHING_TO_REVIEW, Notification
from cluster_core.cypher.parser.clauses import Administration, Item, Projection, Query
from cluster_core.cypher.parser.expressions import Constant, ListOf, Parameter
from cluster_core.cypher.requirements import ADMIN, OWN_PASSWORD, Requirements
from cluster_core.cypher.statements import Access, PlanStep, Program, Streaming, Table, Traits
from cluster_core.cypher.store import Store, blind
from cluster_core.cypher.values import Datum
from cluster_core.errors import Forbidden

__all__ = ["AdministrationProgram"]

_NAMING: Final = frozenset(
    ("name", "new_name", "copy_of", "home", "roles", "users", "databases", "target")
)
_ACTIONS: Final = {
    **{ACTIONS[action].words: action for action in ADMINISTRATION},
    "GRANT ROLE": "assign_role",
    "REVOKE ROLE": "remove_role",
    "GRANT PRIVILEGE": "assign_privilege",
    "DENY PRIVILEGE": "assign_privilege",
    "REVOKE PRIVILEGE": "remove_privilege",
}
"""The action of each command. One that is missing needs the role admin."""
_USER_SETTINGS: Final = {
    "password": "set_passwords",
    "must_change_password": "set_passwords",
    "is_suspended": "set_user_status",
    "home": "set_user_home_database",
}


class AdministrationProgram:
    """A prepared command. ``prepare`` compiles the query for its arguments."""

    reads_files = in_transactions = is_autonomous = may_batch = False
    node_usage = None
    at_end = staticmethod(blind)
    traits = Traits(is_administration=True)
    fingerprint = ""
    review = NOTHING_TO_REVIEW
    columns = ()

    def __init__(
        self, command: Administration, mode: str, prepare: Callable[[Query], Program]
    ) -> None:
        self._name, self._mode = command.name, mode
        items = [Item(value, name, True) for name, value in command.arguments.items()]
        self._arguments = prepare(
            Query([[Projection(True, False, False, items, [], None, None, None)]])
        )
        self.access: Access = "read" if mode == "explain" else "schema"
        if self._arguments.requirements.privileges != ("access",):
            clause = "PROPERTIES" if "properties" in command.arguments else "OPTIONS"
            raise syntax_error("UnexpectedSyntax", f"{clause} cannot read the graph", command.start)
        self.requirements = Requirements(
            tuple(sorted(_privileges(command))),
            command=command.name,
            name_parameters=_name_parameters(command),
            calls=self._arguments.requirements.calls,
        )

    async def run(
        self,
        store: Store,
        parameters: Mapping[str, Datum],
        function_context: FunctionContext,
        governor: ResourceGovernor,
        *,
        stream: Streaming = False,
    ) -> Table:
        step = self._name.title().replace(" ", "")
        plan = None if self._mode == "run" else PlanStep(name=step)
        if self._mode == "explain":
            return Table(columns=[], rows=[], plan=plan, explained_access="schema")
        client = store.client()
        if client.impersonator is not None:
            raise Forbidden(f"Permission denied: {self._name} is not allowed while impersonating")
        principal = client.principal
        if principal is UNRESTRICTED and not client.is_admin:  # as an embedding program may say
            principal = Principal(client.username, client.key_id)
        self.requirements.authorize(principal, SYSTEM_DATABASE)
        table = await self._arguments.run(store, parameters, function_context, governor)
        arguments = dict(zip(table.columns, table.rows[0], strict=True))
        waits = arguments.pop("waits", False)
        notifications: list[Notification] = []
        is_changed = await store.administer(self._name, arguments, notifications.append)
        (row,) = await store.listing("completion", ()) if waits else [{}]
        return Table(
            columns=[*row],
            rows=[[*row.values()]] if row else [],
            plan=plan,
            system_updates=int(is_changed),
            notifications=notifications,
        )


def _privileges(command: Administration) -> set[str]:
    def has_flag(name: str) -> bool:
        flag = command.arguments.get(name)
        return isinstance(flag, Constant) and flag.value is True

    if command.name == OWN_PASSWORD:
        return set()
    if command.name == "ALTER USER":
        settings = *command.arguments, *["home"] * has_flag("removes_home")
        return {_USER_SETTINGS[name] for name in settings if name in _USER_SETTINGS}
    names = [command.name]
    if has_flag("or_replace"):
        names.append(command.name.replace("CREATE", "DROP"))
    if has_flag("drops_aliases"):
        names.append("DROP ALIAS")
    return {_ACTIONS.get(name, ADMIN) for name in names}


def _name_parameters(command: Administration) -> tuple[str, ...]:
    """Return the parameters that occur only as names, and so may be logged."""
    uses = [
        (item.name, argument in _NAMING)
        for argument, value in command.arguments.items()
        for item in (value.items if isinstance(value, ListOf) else [value])
        if isinstance(item, Parameter)
    ]
    secret = {name for name, is_name in uses if not is_name}
    return tuple(dict.fromkeys(name for name, _ in uses if name not in secret))
