"""Parser of the privilege in ``GRANT``, ``DENY`` and ``REVOKE``, driven by the table of actions.

    words [qualifier] ON target [databases] [elements] TO|FROM roles

An argument that is ``*`` is omitted, because a backticked asterisk is an ordinary name.
"""

import re
from collections.abc import Sequence
from typing import Final, TypeAlias

from cluster_core.common.security.actions import ACTIONS, DESCENDANTS, ActionSpec
from cluster_core.cypher.errors import UnsupportedCommand
from cluster_core.cypher.parser.command_names import database_name, name_list
from cluster_core.cypher.parser.expressions import Constant, Expression, ListOf
from cluster_core.cypher.parser.lexer import NUMBER
from cluster_core.cypher.parser.token_stream import TokenStream

__all__ = ["NOT_IMMUTABLE", "privilege"]

_Arguments: TypeAlias = dict[str, Expression]

NOT_IMMUTABLE: Final = "immutable privileges and roles are not supported"

_WORDS_MAX: Final = 4
_ELEMENTS: Final = {"NODE": ["nodes"], "RELATIONSHIP": ["edges"], "ELEMENT": ["nodes", "edges"]}
_LEFT_OUT: Final = {
    "IMMUTABLE": NOT_IMMUTABLE,
    "EXECUTE (BOOSTED|ADMIN|ADMINISTRATOR)": "BOOSTED and ADMIN are not supported: a procedure or "
    "function always has its caller's privileges, so grant those and EXECUTE",
    "START|STOP|SET DATABASE": "this privilege is not supported, because a database cannot be "
    "stopped, started or made read-only",
    "SERVER|SHOW (SERVER|SETTING)S?": "privileges on servers and settings are not supported: they "
    "stay with the role admin",
    r"(\w+ )?COMPOSITE": "there are no composite databases",
    "SET AUTH": "SET AUTH is not supported: a user has only a password, so use SET PASSWORD",
    "LOAD ON (CIDR|URL)": "LOAD is supported only ON ALL DATA: limit the hosts with --import-hosts",
}
"""The refusal of each privilege of Neo4j that does not exist here, by its first words."""
_NEVER_DENIED: Final = {
    "merge": "MERGE cannot be denied: deny MATCH, CREATE or SET PROPERTY",
    **dict.fromkeys(
        DESCENDANTS["token"],
        "new names cannot be denied, because every writer may use them: grant CREATE, SET LABEL "
        "and SET PROPERTY only on the names to allow",
    ),
}
_NO_CONDITIONS: Final = (
    "rules on property values (FOR … WHERE) are not supported: give those nodes a label, and grant "
    "or deny on it, as in NODES Secret"
)


def privilege(parser: TokenStream, preposition: str, verbs: Sequence[str]) -> _Arguments:
    """``verbs`` tell if it is about grants, denials, or both, as a plain ``REVOKE`` is."""
    start = parser.token.start
    candidates = _actions(parser)
    arguments = _qualifier(parser, ACTIONS[candidates[0]])
    parser.expect("ON")
    is_home = parser.accept("HOME")
    action = _with_target(parser, candidates, is_home=is_home)
    if preposition == "TO" and "DENY" in verbs and action in _NEVER_DENIED:
        raise UnsupportedCommand(_NEVER_DENIED[action], start)
    if ACTIONS[action].is_on_database:
        if is_home or parser.accept("*"):
            arguments["scope"] = Constant("home" if is_home else "all")
        else:
            arguments["databases"] = name_list(parser, database_name)
    arguments |= _elements(parser, ACTIONS[action])
    parser.expect(preposition)
    roles = name_list(parser)
    return arguments | {"action": Constant(action), "verbs": _constants(verbs), "roles": roles}


def _actions(parser: TokenStream) -> list[str]:
    """Consume the longest phrase that names an action. Only ``ALL`` names several."""
    start = parser.token.start
    for count in range(_WORDS_MAX, 0, -1):
        phrase = " ".join(parser.keys[parser.position : parser.position + count])
        for pattern, message in _LEFT_OUT.items():
            if re.fullmatch(pattern, phrase):
                raise UnsupportedCommand(message, start)
        found = [
            action
            for action, spec in ACTIONS.items()
            if phrase == spec.words or re.fullmatch(spec.synonyms, phrase)
        ]
        if found:
            parser.position += count
            return found
    if "ON" not in parser.keys[parser.position :]:
        raise parser.unexpected("`ON` after a privilege, or `ROLE` before the names of roles")
    raise UnsupportedCommand("there is no such privilege; the manual lists them all", start)


def _with_target(parser: TokenStream, candidates: Sequence[str], *, is_home: bool) -> str:
    for action in candidates:
        spec = ACTIONS[action]
        if spec.is_on_database:
            if parser.accept(spec.target) or parser.accept(f"{spec.target}S"):
                return action
        elif not is_home and parser.accept(*spec.target.split()):
            return action
    targets = " or ".join(f"ON {ACTIONS[action].target}" for action in candidates)
    raise UnsupportedCommand(f"this privilege exists only {targets}", parser.token.start)


def _qualifier(parser: TokenStream, spec: ActionSpec) -> _Arguments:
    arguments: _Arguments = {}
    match spec.qualifier:
        case "properties":
            parser.expect("{")
            arguments = _names_or_all(parser, "keys", "a property key")
            parser.expect("}")
        case "labels":
            arguments = _names_or_all(parser, "names", "a label")
        case "globs":
            arguments["names"] = _constants(parser.separated(lambda: _glob(parser)))
        case "users" if parser.accept("("):
            arguments = {} if parser.accept("*") else {"users": name_list(parser)}
            parser.expect(")")
        case "users" if parser.key != "ON":
            raise parser.unexpected("`ON`, or users in parentheses")
    return arguments


def _glob(parser: TokenStream) -> str:
    """Join adjacent tokens. Wildcards count inside backticks too; ``*`` becomes the empty name."""
    glob, end = "", parser.token.start
    while parser.token.start == end and (
        parser.token.is_name or parser.key in (".", "..", "*", "?", NUMBER)
    ):
        end = parser.token.end
        glob += parser.take().text
    if not glob:
        raise parser.unexpected("a name, which may have the wildcards `*` and `?`")
    return "" if glob == "*" else glob


def _elements(parser: TokenStream, spec: ActionSpec) -> _Arguments:
    elements, names = _ELEMENTS.get(parser.key.removesuffix("S")), {}
    takes_elements = spec.qualifier in ("elements", "properties")
    if elements:
        if not takes_elements:
            message = (
                f"{spec.words} cannot be limited to elements: only TRAVERSE, READ, MATCH, CREATE, "
                "DELETE, SET PROPERTY and MERGE can"
            )
            raise UnsupportedCommand(message, parser.token.start)
        parser.take()
        names = _names_or_all(parser, "names", "a label, a type")
        parser.accept("(", "*", ")")
    if parser.key == "FOR":
        raise UnsupportedCommand(_NO_CONDITIONS, parser.token.start)
    if not takes_elements:
        return {}
    return names | {"elements": _constants(elements or _ELEMENTS["ELEMENT"])}


def _names_or_all(parser: TokenStream, argument: str, what: str) -> _Arguments:
    if parser.accept("*"):
        return {}
    names = parser.separated(lambda: parser.whole(parser.name(f"{what} or `*`")))
    return {argument: _constants(names)}


def _constants(texts: Sequence[str]) -> Expression:
    return ListOf([Constant(text) for text in texts])
