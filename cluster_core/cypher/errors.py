"""What is wrong with a statement, in the words of the openCypher TCK.

An error has a *type* (``SyntaxError``), a *phase*, and a *detail* (``UndefinedVariable``), which is
called ``reason`` here because the detail of every error of ours is its sentence. Who finds a fault
seldom knows where in the text it is: the expression around says so with :meth:`CypherError.at`, and
who has the text makes a line and a column of that with :meth:`CypherError.locate`.
"""

from __future__ import annotations

from typing import Final, Literal, Self

from cluster_core.errors import HasEdges, InvalidRequest, OutcomeUnknown

__all__ = [
    "COMPILE_TIME",
    "RUNTIME",
    "CypherError",
    "ErrorType",
    "NeedsImplicitTransaction",
    "Phase",
    "SchemaError",
    "SchemaFault",
    "StatementTimedOut",
    "StillConnected",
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
]


class CypherError(InvalidRequest):
    """``cypher``: ``{"type", "phase", "detail"}``, and ``"line"`` and ``"column"`` where known."""

    title = "The statement is not valid"

    def __init__(
        self,
        type: ErrorType,
        reason: str,
        sentence: str,
        *,
        phase: Phase = RUNTIME,
        offset: int | None = None,
    ) -> None:
        super().__init__(sentence, cypher={"type": type, "phase": phase, "detail": reason})
        self.type: Final = type
        self.reason: Final = reason
        self.phase: Final = phase
        self.offset = offset
        """In characters from the beginning of the statement."""

    def at(self, offset: int) -> Self:
        """This error, at ``offset`` unless something further inside has given it a place."""
        if self.offset is None:
            self.offset = offset
        return self

    def locate(self, statement: str) -> Self:
        """This error, with the line and the column of its place; both count from 1."""
        if self.offset is not None:
            self.extra["cypher"]["line"] = statement.count("\n", 0, self.offset) + 1
            self.extra["cypher"]["column"] = self.offset - statement.rfind("\n", 0, self.offset)
        return self


class StillConnected(CypherError):
    """``DELETE`` of a node whose relationships stay."""

    code = HasEdges.code
    status = HasEdges.status
    title = HasEdges.title

    def __init__(self) -> None:
        sentence = "a node that still has relationships cannot be deleted: use DETACH DELETE"
        super().__init__("ConstraintVerificationFailed", "DeleteConnectedNode", sentence)


SchemaFault = Literal[
    "EquivalentSchemaRuleAlreadyExists",
    "IndexAlreadyExists",
    "ConstraintAlreadyExists",
    "IndexDropFailed",
    "ConstraintDropFailed",
    "ConstraintCreationFailed",
]


class SchemaError(CypherError):
    """An index or constraint cannot be created or dropped. ``fault`` is Neo4j's name for why."""

    def __init__(self, fault: SchemaFault, message: str) -> None:
        if fault == "ConstraintCreationFailed":
            super().__init__("ConstraintVerificationFailed", "NotUnique", message)
        else:
            reason = "NotFound" if fault.endswith("DropFailed") else "AlreadyExists"
            super().__init__("SemanticError", reason, message)
        self.fault: Final = fault


class NeedsImplicitTransaction(InvalidRequest):
    """``IN TRANSACTIONS`` in an explicit transaction. Libraries match "in an implicit transaction"
    in the message, and then repeat the statement with auto-commit."""

    def __init__(self) -> None:
        super().__init__(
            "CALL { … } IN TRANSACTIONS can only be executed in an implicit transaction: send it "
            "by itself, with session.run"
        )


class StatementTimedOut(OutcomeUnknown):
    """A statement that writes timed out before any commit was attempted, so it had no effect."""


def syntax_error(reason: str, sentence: str, offset: int | None = None) -> CypherError:
    """Found in the text alone, before anything ran."""
    return CypherError("SyntaxError", reason, sentence, phase=COMPILE_TIME, offset=offset)


def type_error(sentence: str, reason: str = "InvalidArgumentType") -> CypherError:
    """A value met an operator or a function that is not for its type."""
    return CypherError("TypeError", reason, sentence)


def argument_error(sentence: str, reason: str = "InvalidArgumentValue") -> CypherError:
    """A value of the right type, with which nothing can be done."""
    return CypherError("ArgumentError", reason, sentence)


def arithmetic_error(sentence: str, reason: str = "IntegerOverflow") -> CypherError:
    """A calculation that has no result."""
    return CypherError("ArithmeticError", reason, sentence)
