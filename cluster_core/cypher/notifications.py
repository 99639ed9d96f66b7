"""Notifications: warnings and advice about a statement that has succeeded.

Where Neo4j has such a notification, the code, GQL status, severity and category are Neo4j's,
because tools match them.
"""

import re
from collections.abc import Callable, Mapping
from typing import Final, Literal, NamedTuple

import msgspec
from msgspec.structs import replace

from cluster_core.common.reports.deployment import Notice
from cluster_core.graph.model.temporal.types import TEMPORAL_TYPES
from cluster_core.graph.model.uuids import UuidValue

__all__ = [
    "EXAMPLES_MAX",
    "NOTHING_TO_REVIEW",
    "NO_EXPIRY_POLICY",
    "UNKNOWN_TYPE",
    "UNSTABLE_PAGE",
    "ComparedProperty",
    "Mismatch",
    "Mistake",
    "Name",
    "NameKind",
    "Notification",
    "Operand",
    "Position",
    "Review",
    "StoredKey",
    "gql_status_of",
    "never_expiring",
    "notification_of",
    "of_command",
    "unknown_name",
    "unreachable_servers",
]

NameKind = Literal["label", "type", "key"]
Name = tuple[NameKind, str]
"""A label, a relationship type or a property key."""
Severity = Literal["WARNING", "INFORMATION"]
Category = Literal["UNRECOGNIZED", "PERFORMANCE", "TOPOLOGY", "GENERIC", "UNSUPPORTED", "SECURITY"]
MistakeKind = Literal[
    "cartesian product",
    "missing parameters",
    "unsatisfiable type",
    "runtime",
    "shadowed variable",
    "optional procedure",
    "optional subquery",
    "repeated relationship",
    "pattern after a call",
    "update after all calls",
    "unordered writes",
    "stored text",
    "stored numbers",
]

_SUBJECT_CHARACTERS_MAX: Final = 1_000
EXAMPLES_MAX: Final = 4
"""So many items of a list stand for the types of all."""
_IS_TEXT: Final[dict[type, bool]] = {
    str: True,
    **dict.fromkeys((int, float, bool, UuidValue, *TEMPORAL_TYPES.values()), False),
}


class Position(msgspec.Struct, frozen=True):
    """A place in a statement. ``offset`` counts characters from 0, the others from 1."""

    offset: int
    line: int
    column: int


class Notification(msgspec.Struct, frozen=True):
    code: str
    title: str
    description: str
    severity: Severity
    category: Category
    position: Position


class Mistake(NamedTuple):
    """A part of a statement that is valid, but probably not what its author meant."""

    start: int
    kind: MistakeKind
    subject: str = ""
    unless_equal: tuple[str, ...] = ()
    """Parameters or lifted literals. If they have one value, there is no mistake."""


class StoredKey(NamedTuple):
    """A property of the nodes with some labels, or of the relationships of a type."""

    is_of_nodes: bool
    labels: tuple[str, ...]
    key: str


class Operand(NamedTuple):
    """A value whose type is that of a part of a parameter, or of an example."""

    parameter: str | None = None
    example: object = None
    path: tuple[str | None, ...] = ()
    """The keys that lead to the part. None stands for the items of a list."""

    def then(self, step: str | None) -> Operand:
        """An empty string stays itself, since it also stands for a row of a CSV file."""
        return self if self.example == "" else self._replace(path=(*self.path, step))

    def examples(self, given: Mapping[str, object]) -> list[object]:
        values = [self.example if self.parameter is None else given.get(self.parameter)]
        for step in self.path:
            if step is None:
                values = values[0][:EXAMPLES_MAX] if values and type(values[0]) is list else []
            else:
                values = [it.get(step) for it in values if type(it) is dict]
        return values


class ComparedProperty(NamedTuple):
    start: int
    where: StoredKey
    operand: Operand


class Mismatch(NamedTuple):
    """Stored text that a comparison with another type would silently miss, or else numbers."""

    where: StoredKey
    is_text: bool

    @property
    def types(self) -> tuple[type, ...]:
        return (str,) if self.is_text else (int, float)

    def notification(self, text: str, start: int) -> Notification:
        is_of_nodes, labels, key = self.where
        owners = "nodes" if is_of_nodes else "relationships"
        subject = f"`{key}` of some {f'`{":".join(labels)}` ' if labels else ''}{owners}"
        kind: MistakeKind = "stored text" if self.is_text else "stored numbers"
        return notification_of(Mistake(start, kind, subject), text)


class Review(NamedTuple):
    """The findings in a statement's text."""

    notifications: tuple[Notification, ...]
    """Those that hold whatever the graph contains."""
    names: Mapping[Name, int]
    """The names that it reads and does not create, each with an offset at or before it."""
    parameters: Mapping[str, int] = {}
    """After ``EXPLAIN``, which runs without them: the offset of each parameter."""
    type_parameters: Mapping[str, int] = {}
    """The offset of each relationship pattern with ``:$($name)``, by that name."""
    conditional: tuple[Mistake, ...] = ()
    """Those with an ``unless_equal``."""
    literals: Mapping[str, object] = {}
    """The values of the text's lifted literals."""
    compared: tuple[ComparedProperty, ...] = ()

    def mismatches(self, given: Mapping[str, object]) -> dict[Mismatch, int]:
        """Return those that matter, with their offsets. A key may be compared with both types."""
        found: dict[Mismatch, int] = {}
        for start, where, operand in self.compared:
            for example in operand.examples(given):
                if (is_text := _IS_TEXT.get(type(example))) is not None:
                    found.setdefault(Mismatch(where, not is_text), start)
        if len(found) < 2:
            return found
        return {it: at for it, at in found.items() if (it.where, not it.is_text) not in found}

    def of_parameters(self, text: str, given: Mapping[str, object]) -> tuple[Notification, ...]:
        """Return the notifications that depend on the ``given`` parameters."""
        mistakes = [
            Mistake(start, "unsatisfiable type")
            for name, start in self.type_parameters.items()
            if isinstance(types := given.get(name), list) and any(it != types[0] for it in types)
        ]
        for mistake in self.conditional:
            first, second = (self.literals.get(it, given.get(it)) for it in mistake.unless_equal)
            mistakes += [mistake] if first is None or first != second else []
        if missing := [name for name in self.parameters if name not in given]:
            start = self.parameters[missing[0]]
            mistakes.append(Mistake(start, "missing parameters", ", ".join(missing)))
        return tuple(notification_of(mistake, text) for mistake in mistakes)

    def moved(self, text: str, offset_of: Callable[[int], int]) -> Review:
        """Return these findings at their places in an equivalent ``text`` without ``EXPLAIN``."""
        notifications = tuple(
            replace(found, position=_position(text, offset_of(found.position.offset)))
            for found in self.notifications
        )
        names = {name: offset_of(at) for name, at in self.names.items()}
        types = {name: offset_of(at) for name, at in self.type_parameters.items()}
        conditional = tuple(it._replace(start=offset_of(it.start)) for it in self.conditional)
        compared = tuple(
            ComparedProperty(offset_of(at), where, it) for at, where, it in self.compared
        )
        return Review(
            notifications, names, type_parameters=types, conditional=conditional, compared=compared
        )


NOTHING_TO_REVIEW: Final = Review((), {})


class _Kind(NamedTuple):
    code: str
    title: str
    gql_status: str
    condition: str


class _Advice(NamedTuple):
    kind: _Kind
    severity: Severity
    category: Category
    description: str
    """``{}`` stands for the subject of a :class:`Mistake`."""


def _kind(code: str, title: str, gql_status: str, condition: str) -> _Kind:
    return _Kind(f"Neo.ClientNotification.Statement.{code}", title, gql_status, condition)


_TYPE_MISMATCH: Final = _kind(
    "PropertyTypeMismatchWarning",
    "A property is compared with a value of another type.",
    "01000",
    "warn: property type mismatch",
)
_MISTAKES: Final[dict[MistakeKind, _Advice]] = {
    "stored text": _Advice(
        _TYPE_MISMATCH,
        "WARNING",
        "GENERIC",
        "The property {} is text, but it is compared with a number, a boolean, a UUID or a "
        "temporal value. Text is never equal to those, nor less or greater. Convert the property, "
        "as with toInteger(), toFloat(), toBoolean(), uuid() or date(), or compare it with text.",
    ),
    "stored numbers": _Advice(
        _TYPE_MISMATCH,
        "WARNING",
        "GENERIC",
        "The property {} is a number, but it is compared with text. A number is never equal to "
        "text, nor less or greater. Compare it with a number, or convert it with toString().",
    ),
    "cartesian product": _Advice(
        _kind(
            "CartesianProduct",
            "This query builds a cartesian product between disconnected patterns.",
            "03N90",
            "info: cartesian product",
        ),
        "INFORMATION",
        "PERFORMANCE",
        "The patterns of this MATCH are not connected, so every match of one is combined with "
        "every match of the others. That is slow if several of them match many rows.",
    ),
    "missing parameters": _Advice(
        _kind(
            "ParameterNotProvided", "A parameter has no value.", "01N60", "warn: parameter missing"
        ),
        "WARNING",
        "GENERIC",
        "Without EXPLAIN, this statement would fail. Missing parameters: {}",
    ),
    "unsatisfiable type": _Advice(
        _kind(
            "UnsatisfiableRelationshipTypeExpression",
            "No relationship can match this type expression.",
            "01N61",
            "warn: unsatisfiable relationship type expression",
        ),
        "WARNING",
        "GENERIC",
        "A relationship has one type, and no type fits this expression. For alternatives, use `|`.",
    ),
    "runtime": _Advice(
        _kind(
            "RuntimeUnsupportedWarning",
            "The runtime option has no effect.",
            "01N40",
            "warn: unsupported runtime",
        ),
        "WARNING",
        "UNSUPPORTED",
        "There is only one runtime, so the statement runs as it would without this option.",
    ),
    "shadowed variable": _Advice(
        _kind(
            "SubqueryVariableShadowing",
            "A subquery declares a name that is also used outside.",
            "03N60",
            "info: subquery variable shadowing",
        ),
        "INFORMATION",
        "GENERIC",
        "Here `{}` is a new variable. To use the outer one, import it in `CALL (…)`.",
    ),
    "optional procedure": _Advice(
        _kind(
            "RedundantOptionalProcedure",
            "OPTIONAL has no effect on this procedure call.",
            "03N61",
            "info: redundant optional procedure",
        ),
        "INFORMATION",
        "GENERIC",
        "{}() yields no columns, so the call keeps every row anyway.",
    ),
    "repeated relationship": _Advice(
        _kind(
            "RepeatedRelationshipReference",
            "This pattern has no match.",
            "01N63",
            "warn: repeated relationship pattern variable",
        ),
        "WARNING",
        "GENERIC",
        "`{}` is used twice, but a relationship matches only once without REPEATABLE ELEMENTS.",
    ),
    "optional subquery": _Advice(
        _kind(
            "RedundantOptionalSubquery",
            "OPTIONAL has no effect on this subquery.",
            "03N62",
            "info: redundant optional subquery",
        ),
        "INFORMATION",
        "GENERIC",
        "The subquery returns no columns, so the call keeps every row anyway.",
    ),
    "pattern after a call": _Advice(
        _kind(
            "OrderDependentResult",
            "A pattern may miss what a procedure writes for later rows.",
            "03000",
            "info: order-dependent result",
        ),
        "INFORMATION",
        "GENERIC",
        "{}, and runs row by row: it finds only what the calls for its own row and earlier rows "
        "have written. To let it find all, collect the rows between the two clauses, with each "
        "variable that you still need: `WITH collect({{node: node, row: row}}) AS done UNWIND done "
        "AS entry WITH entry.node AS node, entry.row AS row`. That has the same result on any "
        "database.",
    ),
    "update after all calls": _Advice(
        _kind(
            "OrderDependentResult",
            "An update may start from what a procedure writes for later rows.",
            "03000",
            "info: order-dependent result",
        ),
        "INFORMATION",
        "GENERIC",
        "{}, an UNWIND and a pattern, so it runs after the calls for all rows. If several rows "
        "yield the same element, all their updates add up, whereas in Neo4j a later call may "
        "overwrite the earlier ones. To finish each row before the next call, put the call and the "
        "update into one `CALL (row) {{ … }}`. To finish all calls first, collect the rows after "
        "them.",
    ),
    "unordered writes": _Advice(
        _kind(
            "OrderDependentResult",
            "Two clauses write the same property or label over rows without an order.",
            "03000",
            "info: order-dependent result",
        ),
        "INFORMATION",
        "GENERIC",
        "{} may write the same element in different rows, which have no order. Which write wins "
        "then depends on the database. For the same result on any, put `WITH * ORDER BY …` before "
        "both, with a unique property by which the row that should win comes last. Or make two "
        "statements of them, and end with the one that should win.",
    ),
}
_UNKNOWN: Final[dict[NameKind, _Kind]] = {
    "label": _Kind(
        "Neo.ClientNotification.Statement.UnknownLabelWarning",
        "The provided label is not in the database.",
        "01N50",
        "warn: label does not exist",
    ),
    "type": _Kind(
        "Neo.ClientNotification.Statement.UnknownRelationshipTypeWarning",
        "The provided relationship type is not in the database.",
        "01N51",
        "warn: relationship type does not exist",
    ),
    "key": _Kind(
        "Neo.ClientNotification.Statement.UnknownPropertyKeyWarning",
        "The provided property key is not in the database",
        "01N52",
        "warn: property key does not exist",
    ),
}
_UNSTABLE_PAGE: Final = _Kind(
    "Neo.ClientNotification.Statement.UnstablePageWarning",
    "The pages of this query may overlap or miss rows.",
    "01000",
    "warn: unstable page",
)
UNSTABLE_PAGE: Final = Notification(
    _UNSTABLE_PAGE.code,
    _UNSTABLE_PAGE.title,
    "There are too many rows to put into a stable order. If you read them in pages, write SKIP 0 "
    "on the first, or page by a key with WHERE and ORDER BY.",
    "WARNING",
    "PERFORMANCE",
    Position(0, 1, 1),
)
_UNKNOWN_TYPE: Final = _Kind(
    "Neo.ClientNotification.UnknownType",
    "The client does not know the type of some values.",
    "03N95",
    "warn: unknown type",
)
UNKNOWN_TYPE: Final = Notification(
    _UNKNOWN_TYPE.code,
    _UNKNOWN_TYPE.title,
    "The result has placeholder maps instead of the VECTOR or UUID values that this protocol "
    "version lacks. Upgrade the driver, or convert them, as with toFloatList() or toString().",
    "WARNING",
    "UNRECOGNIZED",
    Position(0, 1, 1),
)
_UNREACHABLE: Final = _Kind(
    "Neo.ClientNotification.Cluster.ServerNotAvailable",
    "Some servers did not respond.",
    "01000",
    "warn: server is not available",
)
_NO_EFFECT: Final = "Neo.ClientNotification.Security.CommandHasNoEffect"
_NOTICES: Final[dict[Notice, _Kind]] = {
    "already assigned": _Kind(
        _NO_EFFECT,
        "An assignment has no effect.",
        "00N70",
        "note: successful completion - role or privilege already assigned",
    ),
    "not assigned": _Kind(
        _NO_EFFECT,
        "A revocation has no effect.",
        "00N71",
        "note: successful completion - role or privilege not assigned",
    ),
    "lost": _Kind(
        "Neo.ClientNotification.Security.PrivilegesLost",
        "Some users have also lost other privileges.",
        "01000",
        "warn: privileges lost",
    ),
    "surprise": _Kind(
        "Neo.ClientNotification.Security.UnexpectedEffect",
        "The command may not have the intended effect.",
        "01000",
        "warn: unexpected effect",
    ),
}
_NO_EXPIRY: Final = _Kind(
    "Neo.ClientNotification.Procedure.ProcedureWarning",
    "Some elements will not expire.",
    "01000",
    "warn: no expiry",
)
NO_EXPIRY_POLICY: Final = Notification(
    _NO_EXPIRY.code,
    _NO_EXPIRY.title,
    "No expiry policy covers :TTL(ttl), so nothing is deleted. Run: CREATE INDEX ttl FOR (n:TTL) "
    "ON (n.ttl); CALL db.awaitIndexes(); CALL kotoba.expiry.set('ttl', duration('PT0S'))",
    "WARNING",
    "GENERIC",
    Position(0, 1, 1),
)
_KINDS: Final = {
    (kind.code, kind.title): kind
    for kind in (
        _UNSTABLE_PAGE,
        _UNKNOWN_TYPE,
        _UNREACHABLE,
        *_NOTICES.values(),
        _NO_EXPIRY,
        *_UNKNOWN.values(),
        *(advice.kind for advice in _MISTAKES.values()),
    )
}
_ABSENCE: Final = {
    "label": "No node has the label",
    "type": "No relationship has the type",
    "key": "No node or relationship has the property",
}


def never_expiring(description: str) -> Notification:
    """Build the warning about an expiry policy on values that are not times."""
    return replace(NO_EXPIRY_POLICY, description=description)


def unknown_name(name: Name, text: str, start: int) -> Notification:
    """Build the warning about ``name``, which is written in ``text`` at or after ``start``."""
    of, spelling = name
    kind = _UNKNOWN[of]
    description = f"{_ABSENCE[of]} `{spelling}`. Check its spelling."
    is_string = text.startswith(("'", '"'), start)
    is_key = of == "key" or text.startswith("{", start)
    marks = "'\"" if is_string else ".{," if is_key else ":|&!"
    written = re.compile(rf"[{marks}][\s(]*+(`?{re.escape(spelling)})(?!\w)").search(text, start)
    position = _position(text, written.start(1) if written else start)
    return Notification(kind.code, kind.title, description, "WARNING", "UNRECOGNIZED", position)


def notification_of(mistake: Mistake, text: str) -> Notification:
    kind, severity, category, template = _MISTAKES[mistake.kind]
    description = template.format(mistake.subject[:_SUBJECT_CHARACTERS_MAX])
    position = _position(text, mistake.start)
    return Notification(kind.code, kind.title, description, severity, category, position)


def unreachable_servers(names: list[str]) -> Notification:
    description = f"The figures of {', '.join(names)} are missing: there was no response."
    kind, position = _UNREACHABLE, Position(0, 1, 1)
    return Notification(kind.code, kind.title, description, "WARNING", "TOPOLOGY", position)


def of_command(notice: Notice, description: str) -> Notification:
    kind, position = _NOTICES[notice], Position(0, 1, 1)
    severity: Severity = "INFORMATION" if kind.code == _NO_EFFECT else "WARNING"
    return Notification(kind.code, kind.title, description, severity, "SECURITY", position)


def gql_status_of(notification: Notification) -> tuple[str, str]:
    """Return the GQL status of a notification, and its description."""
    kind = _KINDS[notification.code, notification.title]
    return kind.gql_status, f"{kind.condition}. {notification.description}"


def _position(text: str, offset: int) -> Position:
    return Position(offset, text.count("\n", 0, offset) + 1, offset - text.rfind("\n", 0, offset))
