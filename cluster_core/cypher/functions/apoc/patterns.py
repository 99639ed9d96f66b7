"""``apoc.text`` functions that search with a regular expression, by the rules of Java."""

from functools import partial
from typing import Any, Final

from cluster_core.cypher.errors import CypherError, argument_error
from cluster_core.cypher.functions.apoc.declaration import apoc
from cluster_core.cypher.functions.signatures import Meter
from cluster_core.cypher.regex import jobs
from cluster_core.cypher.regex.jobs import Job
from cluster_core.cypher.regex.programs import REFUSAL_WORK, Program, program_of
from cluster_core.cypher.regex.replacements import template_of

__all__ = ["TABLE"]


def _program(meter: Meter, pattern: str, asker: object) -> Program:
    """Compiling is charged when a function gets another pattern than last time."""
    if isinstance(program := program_of(pattern, searching=True), str):
        meter.charge(REFUSAL_WORK)
        raise argument_error(program)
    if meter.patterns.get(asker) != pattern:
        meter.charge(program.work)
        meter.patterns[asker] = pattern
    return program


def _replace(meter: Meter, text: str, pattern: str, replacement: str) -> Any:
    """As in Java, an invalid replacement is an error only if the pattern is found."""
    program = _program(meter, pattern, _replace)
    meter.charge(len(replacement))
    try:
        template = template_of(replacement, program)
    except CypherError:
        if meter.matcher.run(Job(jobs.replace, pattern, text, (None,)), meter.charge) is None:
            raise
        return text
    return meter.matcher.run(Job(jobs.replace, pattern, text, (template,)), meter.charge)


def _split(meter: Meter, text: str, pattern: str, limit: int = 0) -> Any:
    _program(meter, pattern, _split)
    return meter.matcher.run(Job(jobs.split, pattern, text, (limit,)), meter.charge)


def _groups(meter: Meter, text: str | None, pattern: str | None) -> Any:
    if text is None or pattern is None:
        return []
    _program(meter, pattern, _groups)
    return meter.matcher.run(Job(jobs.groups, pattern, text), meter.charge)


_metered: Final = partial(apoc, is_metered=True)

TABLE: Final = (
    *(
        _metered(
            f"text.{name}(text STRING, regex STRING, replacement STRING) STRING",
            _replace,
            "Replaces each match of a regular expression.",
        )
        for name in ("replace", "regreplace")
    ),
    _metered(
        "text.split(text STRING, regex STRING, limit INTEGER?) LIST",
        _split,
        "Splits at each match of a regular expression.",
    ),
    _metered(
        "text.regexGroups(text STRING, regex STRING) LIST",
        _groups,
        "Returns each match of a regular expression with its groups.",
        takes_null=True,
    ),
)
