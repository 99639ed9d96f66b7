"""Replacements in Java's syntax, such as ``$1`` and ``${name}``, and their form for RE2."""

import re
from collections.abc import Iterator
from typing import Final

from cluster_core.cypher.errors import argument_error
from cluster_core.cypher.regex.jobs import Template
from cluster_core.cypher.regex.programs import Program

__all__ = ["rewrite_of", "template_of"]

_REPLACEMENT: Final = re.compile(r"\\(.)|\$\{(\w+)\}|\$([0-9]{1,9})|([^\\$]+)|.", re.DOTALL)
_REWRITTEN_GROUP_MAX: Final = 9


def template_of(replacement: str, program: Program) -> Template:
    """Parse a replacement. Raises CypherError if it names a group that ``program`` lacks."""
    return tuple(_parts(replacement, program))


def rewrite_of(template: Template) -> str | None:
    """Return ``template`` in RE2's syntax, or None if that cannot name one of its groups."""
    if any(isinstance(part, int) and part > _REWRITTEN_GROUP_MAX for part in template):
        return None
    return "".join(
        f"\\{part}" if isinstance(part, int) else part.replace("\\", "\\\\") for part in template
    )


def _parts(replacement: str, program: Program) -> Iterator[str | int]:
    for part in _REPLACEMENT.finditer(replacement):
        escaped, name, digits, literal = part.groups()
        if escaped or literal:
            yield escaped or literal
        elif name in program.names:
            yield program.names[name]
        elif digits and int(digits[0]) <= program.groups:
            length = max(n for n in range(1, 10) if int(digits[:n]) <= program.groups)
            yield from (int(digits[:length]), digits[length:])
        else:
            raise argument_error(f"`{part[0][:50]}` in the replacement names no group: escape it")
