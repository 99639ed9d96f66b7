"""Cypher errors, classified as in the openCypher TCK.

An error has a *type* (``SyntaxError``), a *phase*, and a *detail* (``UndefinedVariable``). The last
is called ``reason`` here, because ``detail`` is the message of every KotobaError. The code that
raises an error seldom knows its position: the enclosing expression adds the offset with
:meth:`CypherError.at`, and :meth:`CypherError.locate` converts that to a line and a column.
"""

from typing import Final, Literal, Self

from cluster_core.errors import HasEdges, InvalidRequest, OutcomeUnknown

__all__ = [
    "COMPILE_TIME",
    "RUNTIME",
    "CypherError",
    "ErrorType",
    "InvalidChangeIdentifier",
    "MixedTransaction",
    "NeedsImplicitTransaction",
    "Phase",
    "ProcedureCallFailed",
    "ReadOnlyProcedure",
    "SchemaError",
    "SchemaFault",
    "StatementTimedOut",
    "StillConnected",
    "Topic",
    "UnsupportedCommand",
    "ValidationFailed",
    "argument_error",
    "arithmetic_error",
    "syntax_error",
    "type_error",
]

Phase = Literal["compile time", "runtime"]
COMPILE_TIME: Final = "compile time"
RUNTIME: Final = "runtime"

ErrorType = Literal[
    "SyntaxError",
    "SemanticError",
    "ParameterMissing",
    "ProcedureError",
    "ConstraintVerificationFailed",
    "ConstraintValidationFailed",
    "EntityNotFound",
    "TypeError",
    "ArgumentError",
    "ArithmeticError",
    "ExternalResourceFailed",
]

Topic = Literal["duplicates", "function argument", "percentile", "temporal value"]


class CypherError(InvalidRequest):
    """An error in a Cypher statement.

    The ``cypher`` member has ``type``, ``phase`` and ``detail``, and ``line`` and ``column`` if
    known.
    """

    title = "The statement is not valid"
    wording = ""
    """Neo4j's words for this error, if programs search for them. Bolt's message starts so."""
    neo4j_code = ""
    """Bolt's code after ``Neo.ClientError.``, where Neo4j's does not follow from ``type``."""
    topic: Topic | None = None
    """Decides the GQL status, where that does not follow from ``type`` and ``reason``."""

    def __init__(
        self,
        type: ErrorType,
        reason: str,
        message: str,
        *,
        phase: Phase = RUNTIME,
        offset: int | None = None,
    ) -> None:
        super().__init__(message, cypher={"type": type, "phase": phase, "detail": reason})
        self.type: Final = type
        self.reason: Final = reason
        self.phase: Final = phase
        self.offset = offset
        """The position in the statement, in characters."""

    def at(self, offset: int) -> Self:
        """Set the offset, unless an inner expression has already set it, and return this error."""
        if self.offset is None:
            self.offset = offset
        return self

    def worded(self, wording: str) -> Self:
        """Set :attr:`wording`, and return this error."""
        self.wording = wording
        return self

    def coded(self, neo4j_code: str) -> Self:
        """Set :attr:`neo4j_code`, and return this error."""
        self.neo4j_code = neo4j_code
        return self

    def about(self, topic: Topic) -> Self:
        """Set :attr:`topic`, and return this error."""
        self.topic = topic
        return self

    def detached(self) -> Self:
        """Return a copy without traceback and context.

        A row that holds an error must not be reachable from that error's frames. The cycle would
        keep all of the statement's data alive until the next garbage collection.
        """
        copy = type(self).__new__(type(self), *self.args)
        copy.__dict__.update(self.__dict__)
        return copy

    def locate(self, statement: str) -> Self:
        """Add the line and column of the offset, both counted from 1, and return this error."""
        if self.offset is not None:
            self.extra["cypher"]["line"] = statement.count("\n", 0, self.offset) + 1
            self.extra["cypher"]["column"] = self.offset - statement.rfind("\n", 0, self.offset)
        return self


class StillConnected(CypherError):
    """``DELETE`` of a node that still has relationships."""

    code = HasEdges.code
    status = HasEdges.status
    title = HasEdges.title

    def __init__(self, advice: str = "use DETACH DELETE") -> None:
        message = f"a node that still has relationships cannot be deleted: {advice}"
        super().__init__("ConstraintVerificationFailed", "DeleteConnectedNode", message)


class ReadOnlyProcedure(CypherError):
    """A procedure that only reads was given a statement that does more."""

    def __init__(self, procedure: str) -> None:
        message = f"a statement in {procedure}() cannot write, or read files"
        super().__init__("ArgumentError", "InvalidArgumentValue", message)
        self.procedure = procedure


class ProcedureCallFailed(CypherError):
    """A procedure cannot do what its arguments ask for."""

    def __init__(self, message: str) -> None:
        super().__init__("ProcedureError", "ProcedureCallFailed", message)


class InvalidChangeIdentifier(ProcedureCallFailed):
    """A change identifier is malformed, too old, or of another database."""


class ValidationFailed(ProcedureCallFailed):
    """A guard has failed. Programs match the end of the message, so it never gets a position."""

    def locate(self, statement: str) -> Self:
        return self


SchemaFault = Literal[
    "EquivalentSchemaRuleAlreadyExists",
    "IndexAlreadyExists",
    "ConstraintAlreadyExists",
    "IndexWithNameAlreadyExists",
    "ConstraintWithNameAlreadyExists",
    "IndexDropFailed",
    "ConstraintDropFailed",
    "ConstraintCreationFailed",
]


class SchemaError(CypherError):
    """An index or constraint cannot be created or dropped. ``fault`` is Neo4j's name for why."""

    def __init__(self, fault: SchemaFault, message: str, *, is_of_constraint: bool = False) -> None:
        if fault == "ConstraintCreationFailed":
            super().__init__("ConstraintVerificationFailed", "NotUnique", message)
        else:
            reason = "NotFound" if fault.endswith("DropFailed") else "AlreadyExists"
            super().__init__("SemanticError", reason, message)
        self.fault: Final = fault
        self.is_of_constraint: Final = is_of_constraint
        """The rule that exists already is a constraint."""


class MixedTransaction(CypherError):
    """A statement is of a kind that cannot share a transaction with an earlier one."""

    neo4j_code = "Transaction.ForbiddenDueToTransactionType"

    def __init__(self, neo4j_words: str) -> None:
        message = f"{neo4j_words}. Use a transaction for each kind"
        super().__init__("SemanticError", "MixedTransaction", message)


class NeedsImplicitTransaction(InvalidRequest):
    """``IN TRANSACTIONS`` in an explicit transaction. Libraries match "in an implicit transaction"
    in the message, and then repeat the statement with auto-commit."""

    def __init__(self) -> None:
        super().__init__(
            "CALL { … } IN TRANSACTIONS can only be executed in an implicit transaction: send it "
            "by itself, as a driver's session.run does"
        )


class StatementTimedOut(OutcomeUnknown):
    """A statement that writes timed out before any commit was attempted, so it had no effect."""


class UnsupportedCommand(CypherError):
    """An administration command of Neo4j that has no equivalent. Programs then do without it."""

    wording = "Unsupported administration command"

    def __init__(self, message: str, offset: int) -> None:
        super().__init__(
            "SyntaxError", "UnsupportedFeature", message, phase=COMPILE_TIME, offset=offset
        )


def syntax_error(reason: str, message: str, offset: int | None = None) -> CypherError:
    """Build a compile-time error, found from the text alone."""
    return CypherError("SyntaxError", reason, message, phase=COMPILE_TIME, offset=offset)


def type_error(message: str, reason: str = "InvalidArgumentType") -> CypherError:
    """Build the error for an operand or argument of the wrong type."""
    return CypherError("TypeError", reason, message)


def argument_error(message: str, reason: str = "InvalidArgumentValue") -> CypherError:
    """Build the error for an argument that has the right type but an invalid value."""
    return CypherError("ArgumentError", reason, message)


def arithmetic_error(message: str, reason: str = "IntegerOverflow") -> CypherError:
    """Build the error for a calculation without a result, such as an overflow."""
    return CypherError("ArithmeticError", reason, message)
