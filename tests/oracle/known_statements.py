"""The known differences of clauses, schema commands and notifications."""

from __future__ import annotations

import re
from typing import Final

from tests.oracle.comparison import Difference, Known, surplus

__all__ = ["KNOWN"]

_RESTRICTIONS: Final = (
    "^Type mismatch|^Expected list, got|^Expected a Node, Relationship or Path, but got a .*List",
    "^Collections containing null|is not a valid token name|option for cypher version",
    "^WITH is required between|is shadowing an? |^Importing WITH|^Query cannot conclude with MATCH",
    "^A Collect Expression must end|Expression cannot contain a query ending with FINISH",
    "^Aggregation column contains implicit grouping|^Illegal aggregation expression",
    "^Cannot use standalone call with WHERE|^Procedure call (is missing paren|inside a query)",
    "^Colon `:` conjunction|^Invalid input '&'|^Label expressions are not allowed to contain",
    "^Mixing (label expression|variable-length)|^Relationship types in a relationship type",
    "^Creating an entity|is referencing a (Node|Relationship) that is created in the same",
    "^Multiple path patterns|^Relationship pattern predicates|^Variable length relationships must",
    r"hortestPaths?\(...\) (contains properties|does not support a minimal)",
    "^The shortest path algorithm does not work when the start and end",
    "^The property existence syntax|^Multiple result columns|^Cannot use text index hint",
    "Index belongs to constraint|`db.awaitIndexes`.*NoValue",
)
"""Patterns for Neo4j's messages about statements that Kotoba runs."""

_ADVICE: Final = {
    *("CartesianProduct", "DynamicProperty", "EagerOperator", "ExhaustiveShortestPath"),
    *("FeatureDeprecationWarning", "IndexOrConstraintAlreadyExists", "ParameterNotProvided"),
    *("IndexOrConstraintDoesNotExist", "RedundantOptionalSubquery", "RuntimeUnsupportedWarning"),
    *("SubqueryVariableShadowing", "UnboundedVariableLengthPattern", "AggregationSkippedNull"),
    *("UnsatisfiableRelationshipTypeExpression", "RepeatedRelationshipReference"),
}
"""Kotoba has only the first, for fewer statements."""
_BAD_INDEX: Final = "^properties: must be distinct|^There is no full-text analyzer"
_SEVERAL_PROPERTIES: Final = r"(?s)SET\s+\w+ \+?= |(?:SET|REMOVE)\s+(\w+)\..*(,|SET|REMOVE)\s+\1\."


def _when(*, text: str = "", neo4j: str = "", kotoba: str = "", codes: str = ".*"):
    """Build a rule from patterns for the statement, the two messages, and ``theirs/ours``."""
    return lambda difference: (
        re.search(text, difference.statement.text)
        and re.search(neo4j, difference.neo4j.message)
        and re.search(kotoba, difference.kotoba.message)
        and re.fullmatch(codes, "/".join(difference.codes))
    )


def _lacks_advice(difference: Difference) -> bool:
    _, _, statement, neo4j, kotoba = difference
    theirs, ours = {*neo4j.notifications}, {*kotoba.notifications}
    if statement.may_write and "absent" in statement.text.lower():
        ours -= {code for code in ours - theirs if code.startswith("Unknown")}
    if re.search(r"\w \{\.absent|AS (\w+) RETURN \1\.absent", statement.text):
        theirs -= {"UnknownPropertyKeyWarning"}
    return ours <= theirs and theirs - ours <= _ADVICE


def _counts_absent_nulls(difference: Difference) -> bool:
    """Neo4j counts them where it sets several properties at once, if it has ever seen the key."""
    _, _, statement, neo4j, kotoba = difference
    differing = dict(neo4j.counters.items() ^ kotoba.counters.items())
    return (
        differing.keys() <= {"properties-set", "contains-updates"}
        and neo4j.counters.get("properties-set", 0) > kotoba.counters.get("properties-set", 0)
        and bool(re.search(_SEVERAL_PROPERTIES, statement.text))
    )


def _has_equal_numbers(difference: Difference) -> bool:
    """Neo4j converts a stored list to floats, and returns the key that it sought in an index."""
    _, case, _, neo4j, kotoba = difference
    is_mixed = re.search(r"\[1, 2\.5]|(\{'?\w+'?:|\.\w+ =) \d+\.0\b", repr(case.statements))
    theirs, ours = (sorted(re.sub(r"\.0\b", "", repr(r)) for r in a.rows) for a in (neo4j, kotoba))
    return bool(is_mixed) and theirs == ours


def _returns_deleted(difference: Difference) -> bool:
    is_blank = re.search(r"': \[(\[]|''), \{}]", repr(difference.neo4j.rows))
    return bool(is_blank and re.search(r"DELETE \w+ RETURN \S+$", difference.statement.text))


def _indexes_unique_properties(difference: Difference) -> bool:
    _, case, statement, neo4j, _ = difference
    index = re.search(r"CREATE (?:RANGE )?INDEX .*IF NOT EXISTS\s+FOR .*?(:\w+)", statement.text)
    earlier = case.statements[: case.statements.index(statement)] if index else ()
    return not neo4j.counters and any("UNIQUE" in s.text and index[1] in s.text for s in earlier)


def _lacks_point_options(difference: Difference) -> bool:
    _, _, _, neo4j, kotoba = difference
    is_spatial = all("spatial.wgs-84" in row for row in surplus(neo4j, kotoba))
    return is_spatial and len(neo4j.rows) == len(kotoba.rows)


def _has_backward_range(difference: Difference) -> bool:
    return any(
        parameters[first] == parameters[last] + 1
        for text, parameters, _ in difference.case.statements
        for first, last in re.findall(r"range\(\$(p\d+), \$(p\d+), 2\)", text)
    )


def _loses_import(difference: Difference) -> bool:
    lost = re.match(r"Variable `(\w+)` not defined", difference.neo4j.message)
    return bool(lost and re.search(rf"CALL \({lost[1]}\) .* WITH \*", difference.statement.text))


def _uses_merged_variable(difference: Difference) -> bool:
    name = re.match(r"Variable `(\w+)` not defined", difference.kotoba.message)
    own_pattern = r"MERGE (?:(?! [A-Z]{3,} ).)*[(\[]%s:(?:(?! [A-Z]{3,} ).)*\{"
    return bool(name and re.search(own_pattern % name[1], difference.statement.text))


def _orders_durations(difference: Difference) -> bool:
    operand = r"(duration\('\w+'\)|\w+\.k)"
    is_stored = "duration(" in "".join(difference.case.graph.data)
    return is_stored and bool(re.search(f"{operand} [<>]= {operand}", difference.statement.text))


def _reads_unfinished_set(difference: Difference) -> bool:
    _, _, statement, *answers = difference
    if not (found := re.search(r"SET (\w+)\.(\w+) = \S*\1\.\2.* \1 \{\.\*", statement.text)):
        return False
    entry = re.compile(rf"'{found[2]}': \d+")
    theirs, ours = (sorted(entry.sub("", repr(row)) for row in answer.rows) for answer in answers)
    return theirs == ours


def _prunes_empty_repetition(difference: Difference) -> bool:
    """Where duplicates do not matter, Neo4j loses the acyclic paths that skip a repetition."""
    _, _, statement, neo4j, kotoba = difference
    repetition = r"ACYCLIC \S+\{0,\d+\}\(\w+\)-"
    is_pruned = re.search(
        rf"{repetition}(?:(?! NEXT ).)* (DISTINCT|UNION(?! ALL)) ", statement.text
    )
    return bool(is_pruned) and not surplus(neo4j, kotoba)


def _toggles_labels(difference: Difference) -> bool:
    """Neo4j runs both clauses for one row after the other. The net change must be the same."""
    _, _, statement, neo4j, kotoba = difference
    theirs, ours = dict(neo4j.counters), dict(kotoba.counters)
    for counters in (theirs, ours):
        counters["net"] = counters.pop("labels-added", 0) - counters.pop("labels-removed", 0)
    return theirs == ours and "SET" in statement.text and "REMOVE" in statement.text


def _has_unreachable_write(difference: Difference) -> bool:
    """Neo4j takes the type from its plan, which lacks what follows a false condition."""
    _, _, _, neo4j, kotoba = difference
    return neo4j.query_type == "r" and difference.statement.may_write and not kotoba.counters


_is_restricted = _when(neo4j="|".join(_RESTRICTIONS))

KNOWN: Final = (
    Known("Leniency", "accepted", _is_restricted),
    Known("Faults of Neo4j", "rows", _reads_unfinished_set),
    Known("Faults of Neo4j", "rows", _prunes_empty_repetition),
    Known("Leniency", "accepted", _when(text=r"(COUNT|COLLECT|EXISTS) {", neo4j="inside of aggr")),
    Known("Faults of Neo4j", "accepted", _loses_import),
    *(
        Known("Faults of Neo4j", part, _has_backward_range)
        for part in ("rows", "counters", "graph")
    ),
    Known("Comparison", "rows", _orders_durations),
    Known("Notifications", "notifications", _lacks_advice),
    Known("Counters", "counters", _counts_absent_nulls),
    Known("Counters", "counters", _when(text=r"CALL db\.(create\.set|index\.vector\.create)")),
    Known("Counters", "counters", _toggles_labels),
    Known("Query type", "query_type", _has_unreachable_write),
    Known("Stored numbers", "rows", _has_equal_numbers),
    Known("Stored numbers", "graph", _has_equal_numbers),
    Known("`DELETE`", "rows", _returns_deleted),
    Known("`DELETE`", "refused", _when(kotoba="was deleted earlier in the statement")),
    Known("`DELETE`", "refused", lambda d: d.case.ending and "still has rel" in d.kotoba.message),
    Known("Constraints", "accepted", _when(text=r"SET (\S+) = \d+ - \1", neo4j="already exists")),
    Known("Constraints", "accepted", _when(text="CREATE .* DELETE ", neo4j="already exists")),
    Known("Schema changes", "accepted", _when(codes="ForbiddenDueToTransactionType/")),
    Known("Indexes", "counters", _indexes_unique_properties),
    Known("Indexes", "rows", _lacks_point_options),
    Known("Indexes", "accepted", _when(neo4j="constraint cannot be created until the index")),
    Known("Indexes", "accepted", _when(text="^CREATE.* INDEX", neo4j="is a uniqueness constraint")),
    *(
        Known("Strictness", "refused", rule)
        for rule in (
            _when(kotoba="is used twice, but a relationship matches only once"),
            _when(text=r"AS (``|\w+\$)", codes="/SyntaxError"),
            _when(text="MERGE", kotoba="needs exactly one type, not 0"),
            _uses_merged_variable,
            _when(text="IF NOT EXISTS", kotoba=_BAD_INDEX),
        )
    ),
    *(
        Known("Error codes", "error", rule)
        for rule in (
            _when(codes="SyntaxError/TypeError", neo4j="^Type mismatch"),
            _when(codes="SyntaxError/ArgumentError", neo4j="^Type mismatch", kotoba="^this SET"),
            _when(codes="TypeError/SyntaxError", kotoba=r"isEmpty\(\) .* not a (node|relat)"),
            _when(codes="SyntaxError/ArgumentError", neo4j="Invalid option provided"),
            _when(codes=r"\w+AlreadyExists/(ArgumentError|Invalid)", kotoba=_BAD_INDEX),
            _when(codes="SyntaxError/ProcedureNotFound", neo4j="standalone call"),
            _when(codes="SyntaxError/ConstraintValidationFailed", neo4j="^Colon"),
            _when(codes="TypeError/SemanticError", neo4j="^Collections containing null"),
            _when(codes="(TokenNameError|RepeatedPropertyInCompositeSchema)/Invalid"),
            _when(codes="ExecutionFailed/(Argument|Type)Error", neo4j="^Exactly one relationship"),
            _when(codes="ExecutionFailed/ArgumentError", text="^CREATE.* INDEX .* OPTIONS"),
            _when(codes="ExecutionFailed/SyntaxError", neo4j="^Aggregations should not"),
            _when(codes="ExecutionFailed/TransactionStartFailed", text="IN TRANSACTIONS"),
        )
    ),
)
