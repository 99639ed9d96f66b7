"""The known differences of clauses, schema commands and notifications."""

import re
from collections import Counter
from collections.abc import Callable
from functools import partial
from itertools import product
from typing import Any, Final

import networkx as nx

from tests.oracle.answers import Answer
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
    "^Mixing (label expression|variable-length|shortestPath)",
    "^Relationship types in a relationship type",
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
    *("FeatureDeprecationWarning", "IndexOrConstraintAlreadyExists", "AggregationSkippedNull"),
    *("IndexOrConstraintDoesNotExist", "UnboundedVariableLengthPattern"),
}
"""Kotoba has only the first, for fewer statements."""
_BAD_INDEX: Final = "^properties: must be distinct|^There is no full-text analyzer"
_SEVERAL_PROPERTIES: Final = r"(?s)SET\s+\w+ \+?= |(?:SET|REMOVE)\s+(\w+)\..*(,|SET|REMOVE)\s+\1\."
_REMOVES_PROPERTIES: Final = r"REMOVE \w+\.|SET \w+ = |[=:] (null|e\.note)\b|\+= (\$|e\.)fields"


def _when(*, text: str = "", neo4j: str = "", kotoba: str = "", codes: str = ".*"):
    """Build a rule from patterns for the statement, the two messages, and ``theirs/ours``."""
    return lambda difference: (
        re.search(text, difference.statement.text)
        and re.search(neo4j, difference.neo4j.message)
        and re.search(kotoba, difference.kotoba.message)
        and re.fullmatch(codes, "/".join(difference.codes))
    )


def _is_another_type_error(difference: Difference) -> bool:
    firsts = {answer.statuses[0] for answer in (difference.neo4j, difference.kotoba)}
    return difference.codes[0] == "TypeError" and firsts <= {"22G03", "22G05", "22N38"}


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


def _in_pairs(are_alike: Callable[[Any, Any], bool], difference: Difference) -> bool:
    """Return True if each row that only Neo4j has is like another one that only Kotoba has."""
    _, _, _, neo4j, kotoba = difference
    theirs, ours = _only_in(neo4j, kotoba), _only_in(kotoba, neo4j)
    graph = nx.Graph()
    graph.add_edges_from(
        (one, ~other)
        for (one, expected), (other, actual) in product(enumerate(theirs), enumerate(ours))
        if _agree(are_alike, expected, actual)
    )
    return len(theirs) == len(ours) == len(nx.max_weight_matching(graph, maxcardinality=True))


def _only_in(answer: Answer, other: Answer) -> list[Any]:
    by_text = {repr(row): row for row in answer.rows}
    return [by_text[text] for text in surplus(answer, other)]


def _agree(are_alike: Callable[[Any, Any], bool], theirs, ours) -> bool:
    """Compare lists and maps part by part. Parts that differ must be alike."""
    if repr(theirs) == repr(ours) or are_alike(theirs, ours):
        return True
    if type(theirs) is type(ours) is dict and theirs.keys() == ours.keys():
        return all(_agree(are_alike, theirs[key], ours[key]) for key in theirs)
    is_list = type(theirs) is type(ours) is list and len(theirs) == len(ours)
    return is_list and all(map(partial(_agree, are_alike), theirs, ours))


def _returns_sought_key(difference: Difference) -> bool:
    """Neo4j returns the float by which an index has found an integer."""
    case = difference.case
    sought = re.findall(r"(?:\{'?\w+'?:|\.\w+ =) (\d+\.0)\b", repr(case.statements))

    def is_sought(theirs, ours) -> bool:
        return repr(theirs) in sought and type(ours) is int and theirs == ours

    return bool(case.graph.schema) and _in_pairs(is_sought, difference)


def _returns_deleted(difference: Difference) -> bool:
    """Neo4j blanks a deleted element, and forgets the ends and direction of a relationship."""
    _, _, statement, neo4j, _ = difference
    if not re.search(r"DELETE \w+ RETURN \S+$", statement.text):
        return False
    blanks = {}
    if "nodes-deleted" in neo4j.counters or re.search(r"(start|end)Node\(", statement.text):
        blanks["$Node"] = [[], {}]
    if "relationships-deleted" in neo4j.counters:
        blanks["$Relationship"] = ["", {}]

    def is_blanked(theirs, ours) -> bool:
        match theirs, ours:
            case {"$Path": [*elements, steps]}, {"$Path": [*own_elements, own_steps]}:
                is_turned = "$Relationship" in blanks and [*map(abs, steps)] == [
                    *map(abs, own_steps)
                ]
                return (is_turned or steps == own_steps) and _agree(
                    is_blanked, elements, own_elements
                )
            case dict(), dict():
                return any(theirs == {kind: blanks[kind]} for kind in ours.keys() & blanks.keys())
        return False

    return _in_pairs(is_blanked, difference)


def _reads_deleted(difference: Difference) -> bool:
    """Neo4j may answer null for a property of the very element that the statement has deleted."""
    _, _, statement, neo4j, _ = difference
    reads_at_once = re.search(r"DELETE (\w+) RETURN \1(\.\w+| \{\.\w+})$", statement.text)
    is_null = all(row == [None] for row in neo4j.rows)
    return bool(reads_at_once) and is_null and difference.codes == ("", "EntityNotFound")


def _disconnects_later(difference: Difference) -> bool:
    """Neo4j has deleted the node too, and leaves its relationships to a later statement."""
    _, case, statement, neo4j, kotoba = difference
    is_deleted = "nodes-deleted" in neo4j.counters and re.search(
        "(?<!DETACH) DELETE", statement.text
    )
    return bool(case.ending and is_deleted) and "still has rel" in kotoba.message


def _indexes_unique_properties(difference: Difference) -> bool:
    _, case, statement, neo4j, kotoba = difference
    index = re.search(r"CREATE (?:RANGE )?INDEX .*IF NOT EXISTS\s+FOR .*?(:\w+)", statement.text)
    earlier = case.statements[: case.statements.index(statement)] if index else ()
    is_added = not neo4j.counters and kotoba.counters.get("indexes-added") == 1
    return is_added and any("UNIQUE" in s.text and index[1] in s.text for s in earlier)


def _lacks_point_options(difference: Difference) -> bool:
    def is_point_options(theirs, ours) -> bool:
        if type(theirs) is str:
            return theirs.startswith(f"{ours} OPTIONS {{indexConfig: {{`spatial.")
        return type(theirs) is dict and "spatial.wgs-84.min" in theirs and ours == {}

    return _in_pairs(is_point_options, difference)


def _loses_import(difference: Difference) -> bool:
    lost = re.match(r"Variable `(\w+)` not defined", difference.neo4j.message)
    return bool(lost and re.search(rf"CALL \({lost[1]}\) .* WITH \*", difference.statement.text))


def _uses_merged_variable(difference: Difference) -> bool:
    name = re.match(r"Variable `(\w+)` not defined", difference.kotoba.message)
    own_pattern = r"MERGE (?:(?! [A-Z]{3,} ).)*[(\[]%s:(?:(?! [A-Z]{3,} ).)*\{"
    return bool(name and re.search(own_pattern % name[1], difference.statement.text))


def _drops_distinct(difference: Difference) -> bool:
    """Neo4j's pruning expansion replaces this ``DISTINCT``, so its rows may only be repeated."""
    theirs, ours = (Counter(map(repr, it.rows)) for it in (difference.neo4j, difference.kotoba))
    subquery = r"CALL [^{]*{ MATCH [^{}]*\*[\d.]*\][^{}]* RETURN DISTINCT [^{}]*ORDER BY"
    has_form = re.search(subquery, difference.statement.text) is not None
    return has_form and theirs.keys() == ours.keys() and theirs > ours


def _reads_unfinished_set(difference: Difference) -> bool:
    """Neo4j returns a counter before later rows have incremented it."""
    increment = r"SET (\w+)\.(\w+) = \S*\1\.\2\S*(?: 0\))? \+ 1.* \1 \{\.\*"
    if not (found := re.search(increment, difference.statement.text)):
        return False
    key = found[2]

    def is_earlier(theirs, ours) -> bool:
        if not (type(theirs) is type(ours) is dict and key in theirs and key in ours):
            return False
        return theirs[key] < ours[key] and repr(theirs | {key: ours[key]}) == repr(ours)

    return _in_pairs(is_earlier, difference)


def _undoes_writes(difference: Difference) -> bool:
    """A removal counts only if it finds something, which depends on the order of the writes.

    The net change of labels must be the same. The graph is compared by itself.
    """
    _, _, statement, neo4j, kotoba = difference
    theirs, ours = Counter(neo4j.counters), Counter(kotoba.counters)
    if len(re.findall(r"\b(SET|REMOVE) ", statement.text)) < 2:
        return False
    toggles = all(re.search(rf"{clause} \w+:", statement.text) for clause in ("SET", "REMOVE"))
    removes = re.search(_REMOVES_PROPERTIES, statement.text)
    for counters in (theirs, ours):
        if toggles:
            counters["labels-added"] -= counters.pop("labels-removed", 0)
        if removes:
            counters["properties-set"] = min(counters["properties-set"], 1)
    return theirs == ours


def _counts_more(text: str, counter: str):
    """Build a rule for statements of which only Kotoba counts the work in ``counter``."""

    def applies(difference: Difference) -> bool:
        _, _, statement, neo4j, kotoba = difference
        theirs, ours = Counter(neo4j.counters), Counter(kotoba.counters)
        is_more = not theirs - ours and (ours - theirs).keys() <= {counter, "contains-updates"}
        return is_more and bool(re.search(text, statement.text))

    return applies


def _has_unreachable_write(difference: Difference) -> bool:
    """Neo4j takes the type from its plan, which lacks what follows a false condition."""
    _, _, _, neo4j, kotoba = difference
    return neo4j.query_type == "r" and difference.statement.may_write and not kotoba.counters


def _lists_as_a_read(difference: Difference) -> bool:
    """Neo4j runs the listings of the system database as commands, which always have ``00000``."""
    _, _, statement, neo4j, kotoba = difference
    theirs, ours = ((answer.query_type, *answer.statuses) for answer in (neo4j, kotoba))
    expected = ("s", "00000"), ("r", "00000" if kotoba.rows else "02000")
    return (theirs, ours) == expected and bool(re.match("SHOW (USERS|DATABASES)", statement.text))


_is_restricted = _when(neo4j="|".join(_RESTRICTIONS))

KNOWN: Final = (
    Known("Leniency", "accepted", _is_restricted),
    Known("Faults of Neo4j", "rows", _reads_unfinished_set),
    Known("Faults of Neo4j", "rows", _drops_distinct),
    Known("Leniency", "accepted", _when(text=r"(COUNT|COLLECT|EXISTS) {", neo4j="inside of aggr")),
    Known("Faults of Neo4j", "accepted", _loses_import),
    Known("Notifications", "notifications", _lacks_advice),
    Known("Counters", "counters", _counts_absent_nulls),
    Known("Counters", "counters", _counts_more(r"CALL db\.create\.set", "properties-set")),
    Known("Counters", "counters", _counts_more(r"CALL db\.index\.vector\.create", "indexes-added")),
    Known("Counters", "counters", _undoes_writes),
    Known("Query type", "query_type", _has_unreachable_write),
    Known("Query type", "query_type", _lists_as_a_read),
    Known("Query type", "statuses", _lists_as_a_read),
    Known("Stored numbers", "rows", _returns_sought_key),
    Known("`DELETE`", "rows", _returns_deleted),
    Known("`DELETE`", "refused", _reads_deleted),
    Known("`DELETE`", "refused", _disconnects_later),
    Known("Constraints", "accepted", _when(text=r"SET (\S+) = \d+ - \1", neo4j="already exists")),
    Known("Constraints", "accepted", _when(text="CREATE .* DELETE ", neo4j="already exists")),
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
    Known("GQL statuses", "statuses", _is_another_type_error),
    Known("GQL statuses", "statuses", _when(neo4j="^Cannot use .*hint|declared in outer scope")),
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
