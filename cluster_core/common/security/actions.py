"""Actions: the table of everything that a role can be granted or denied.

The parser, the listings, the effective privileges and the refusals all read it. An action is
allowed if it or an ancestor is granted, and none of them is denied. Roles store the keys of the
table, which are Neo4j's names, so a key never changes.
"""

from typing import Final, Literal, NamedTuple

__all__ = [
    "ACTIONS",
    "ADMINISTRATION",
    "DESCENDANTS",
    "EXECUTION",
    "LINEAGES",
    "SCHEMA_CHANGES",
    "SCHEMA_LISTINGS",
    "ActionSpec",
]

Target = Literal["GRAPH", "DATABASE", "DBMS", "ALL DATA"]
Qualifier = Literal["", "elements", "properties", "labels", "users", "globs"]


class ActionSpec(NamedTuple):
    words: str
    """Its keywords, as listings write them."""
    parent: str = ""
    synonyms: str = ""
    """A regular expression for its other spellings."""
    qualifier: Qualifier = ""
    """The kind of names that narrow it. ``properties`` also takes elements."""
    target: Target = "DBMS"
    """The keyword after ``ON``."""

    @property
    def is_on_database(self) -> bool:
        return self.target in ("GRAPH", "DATABASE")


def _on(target: Target, **actions: ActionSpec) -> dict[str, ActionSpec]:
    return {name: spec._replace(target=target) for name, spec in actions.items()}


ACTIONS: Final = {
    **_on(
        "GRAPH",
        graph_actions=ActionSpec("ALL GRAPH PRIVILEGES", "", "ALL( PRIVILEGES)?"),
        match=ActionSpec("MATCH", "graph_actions", qualifier="properties"),
        traverse=ActionSpec("TRAVERSE", "match", qualifier="elements"),
        read=ActionSpec("READ", "match", qualifier="properties"),
        write=ActionSpec("WRITE", "graph_actions"),
        create_element=ActionSpec("CREATE", "write", qualifier="elements"),
        delete_element=ActionSpec("DELETE", "write", qualifier="elements"),
        set_label=ActionSpec("SET LABEL", "write", qualifier="labels"),
        remove_label=ActionSpec("REMOVE LABEL", "write", qualifier="labels"),
        set_property=ActionSpec("SET PROPERTY", "write", qualifier="properties"),
        merge=ActionSpec("MERGE", "graph_actions", qualifier="properties"),
    ),
    **_on(
        "DATABASE",
        database_actions=ActionSpec("ALL DATABASE PRIVILEGES", "", "ALL( PRIVILEGES)?"),
        access=ActionSpec("ACCESS", "database_actions"),
        index=ActionSpec("INDEX MANAGEMENT", "database_actions", "INDEX(ES)?( MANAGEMENT)?"),
        create_index=ActionSpec("CREATE INDEX", "index", "CREATE INDEXES"),
        drop_index=ActionSpec("DROP INDEX", "index", "DROP INDEXES"),
        show_index=ActionSpec("SHOW INDEX", "index", "SHOW INDEXES"),
        constraint=ActionSpec(
            "CONSTRAINT MANAGEMENT", "database_actions", "CONSTRAINTS?( MANAGEMENT)?"
        ),
        create_constraint=ActionSpec("CREATE CONSTRAINT", "constraint", "CREATE CONSTRAINTS"),
        drop_constraint=ActionSpec("DROP CONSTRAINT", "constraint", "DROP CONSTRAINTS"),
        show_constraint=ActionSpec("SHOW CONSTRAINT", "constraint", "SHOW CONSTRAINTS"),
        token=ActionSpec("NAME MANAGEMENT", "database_actions", "NAME"),
        create_label=ActionSpec("CREATE NEW NODE LABEL", "token", "CREATE NEW (NODE )?LABELS?"),
        create_reltype=ActionSpec(
            "CREATE NEW RELATIONSHIP TYPE", "token", "CREATE NEW (RELATIONSHIP )?TYPES?"
        ),
        create_propertykey=ActionSpec(
            "CREATE NEW PROPERTY NAME", "token", "CREATE NEW (PROPERTY )?NAMES?"
        ),
        transaction_management=ActionSpec("TRANSACTION MANAGEMENT", "", "TRANSACTION", "users"),
        show_transaction=ActionSpec(
            "SHOW TRANSACTION", "transaction_management", "SHOW TRANSACTIONS", "users"
        ),
        terminate_transaction=ActionSpec(
            "TERMINATE TRANSACTION", "transaction_management", "TERMINATE TRANSACTIONS", "users"
        ),
    ),
    **_on("ALL DATA", load=ActionSpec("LOAD")),
    **_on(
        "DBMS",
        dbms_actions=ActionSpec("ALL DBMS PRIVILEGES", "", "ALL( PRIVILEGES)?"),
        impersonate=ActionSpec("IMPERSONATE", "dbms_actions", qualifier="users"),
        execute_procedure=ActionSpec(
            "EXECUTE PROCEDURE", "dbms_actions", "EXECUTE PROCEDURES", "globs"
        ),
        execute_function=ActionSpec(
            "EXECUTE FUNCTION", "dbms_actions", "EXECUTE (USER (DEFINED )?)?FUNCTIONS?", "globs"
        ),
        user_management=ActionSpec("USER MANAGEMENT", "dbms_actions"),
        create_user=ActionSpec("CREATE USER", "user_management"),
        rename_user=ActionSpec("RENAME USER", "user_management"),
        drop_user=ActionSpec("DROP USER", "user_management"),
        show_user=ActionSpec("SHOW USER", "user_management"),
        alter_user=ActionSpec("ALTER USER", "user_management"),
        set_passwords=ActionSpec("SET PASSWORD", "alter_user", "SET PASSWORDS"),
        set_user_status=ActionSpec("SET USER STATUS", "alter_user"),
        set_user_home_database=ActionSpec("SET USER HOME DATABASE", "alter_user"),
        role_management=ActionSpec("ROLE MANAGEMENT", "dbms_actions"),
        create_role=ActionSpec("CREATE ROLE", "role_management"),
        rename_role=ActionSpec("RENAME ROLE", "role_management"),
        drop_role=ActionSpec("DROP ROLE", "role_management"),
        show_role=ActionSpec("SHOW ROLE", "role_management"),
        assign_role=ActionSpec("ASSIGN ROLE", "role_management"),
        remove_role=ActionSpec("REMOVE ROLE", "role_management"),
        privilege_management=ActionSpec("PRIVILEGE MANAGEMENT", "dbms_actions"),
        show_privilege=ActionSpec("SHOW PRIVILEGE", "privilege_management"),
        assign_privilege=ActionSpec("ASSIGN PRIVILEGE", "privilege_management"),
        remove_privilege=ActionSpec("REMOVE PRIVILEGE", "privilege_management"),
        database_management=ActionSpec("DATABASE MANAGEMENT", "dbms_actions"),
        create_database=ActionSpec("CREATE DATABASE", "database_management"),
        alter_database=ActionSpec("ALTER DATABASE", "database_management"),
        drop_database=ActionSpec("DROP DATABASE", "database_management"),
        alias_management=ActionSpec("ALIAS MANAGEMENT", "dbms_actions"),
        create_alias=ActionSpec("CREATE ALIAS", "alias_management"),
        alter_alias=ActionSpec("ALTER ALIAS", "alias_management"),
        drop_alias=ActionSpec("DROP ALIAS", "alias_management"),
        show_alias=ActionSpec("SHOW ALIAS", "alias_management"),
    ),
}


def _lineage(action: str) -> tuple[str, ...]:
    return (action, *_lineage(ACTIONS[action].parent)) if action else ()


LINEAGES: Final = {action: _lineage(action) for action in ACTIONS}
"""Each action with its ancestors."""
DESCENDANTS: Final = {
    action: frozenset(other for other in ACTIONS if action in LINEAGES[other]) for action in ACTIONS
}
"""Each action with all that it includes."""

EXECUTION: Final = ("execute_procedure", "execute_function")
ADMINISTRATION: Final = DESCENDANTS["dbms_actions"] - {"impersonate", *EXECUTION}
"""The management of users, roles, privileges, databases and aliases. It needs no ``access``."""
SCHEMA_LISTINGS: Final = frozenset(("show_index", "show_constraint"))
SCHEMA_CHANGES: Final = frozenset(
    ("create_index", "drop_index", "create_constraint", "drop_constraint")
)
