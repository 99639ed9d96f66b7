"""Finds the breaks between two surfaces, and those of them that the changelog does not list.

Only the section of the current version counts. It lists a break like this:

- A name that is gone stands in backticks under ``### Removed``: in a list item, or in the first
  column of the table. Any other break may also stand under ``### Changed``.
- The name is the last word between its backticks. So ``kotoba restore --force`` lists the flag, and
  ``declare_index(name=)`` the argument, but neither lists its owner.
- If the name still exists in the same kind of surface, the same entry names its owner too: the
  command, class, function or route. It does so between the same backticks, or after "of" or "in".
"""

import re
from collections.abc import Iterator
from typing import Final, NamedTuple

from tests.surface.describe import SEPARATOR, Surface

_DETAIL: Final = re.compile(
    r"\{\}|\[\]|\(\*+\)|async|\d+ arguments|(argument|base|position|request|response|type) .*"
)
"""The parts of a key that have no name. They belong to the part before them."""
_LABEL: Final = re.compile(r"^([A-Z]+|cookie|header|kind|op|query|value|yields) ")
_PLACEHOLDER: Final = re.compile(r"\{\w*\}")
_OWNERS: Final = re.compile(r"\b(of|in) `[^`]+`((,| and| or) `[^`]+`)*")


class Break(NamedTuple):
    key: str
    change: str

    def __str__(self) -> str:
        return f"{self.key}: {self.change}"


class _Entry(NamedTuple):
    """A list item of the changelog, or the first cell of a row."""

    heading: str
    names: set[str]
    words: set[str]


def breaks(recorded: Surface, current: Surface) -> list[Break]:
    """Return the changes that can break a program written for ``recorded``."""
    found = []
    for key, value in recorded.items():
        parent = key.rpartition(SEPARATOR)[0]
        if key not in current:
            if value != "possible" and (not parent or parent in current):
                found.append(Break(key, "removed"))
        elif value == "always" != current[key]:
            found.append(Break(key, "may be absent"))
    for key, value in current.items():
        is_new = value != recorded.get(key) and key.rpartition(SEPARATOR)[0] in recorded
        if is_new and value in ("required", "possible", "always"):
            found.append(Break(key, f"newly {value}"))
    return sorted(found)


def unlisted_breaks(recorded: Surface, current: Surface, changelog: str, version: str) -> list[str]:
    entries = list(_entries(changelog, version))
    paths = {_names(key) for key in current}
    remaining = {(path[0], path[-1]) for path in paths}

    def is_listed(found: Break) -> bool:
        kind, *_, name = path = _names(found.key)
        headings = ("Removed", "Changed") if path in paths else ("Removed",)
        owner = path[1] if kind == "route" else path[-2]
        needs_owner = len(path) > 2 and (kind, name) in remaining
        return any(
            entry.heading in headings
            and name in entry.names
            and (owner in entry.words or not needs_owner)
            for entry in entries
        )

    return [str(found) for found in breaks(recorded, current) if not is_listed(found)]


def _names(key: str) -> tuple[str, ...]:
    """Return the kind of a key and its named parts, as a user writes them."""
    kind, *parts = key.split(SEPARATOR)
    names = [_LABEL.sub("", part).strip("()'") for part in parts if not _DETAIL.fullmatch(part)]
    if names and kind == "setting":
        names[0] = f"KOTOBA_{names[0].upper()}"
    elif names and kind == "metric":
        family, _, type_name = names[0].partition(" ")
        names[0] = f"{family}_total" if type_name == "counter" else family
    return kind, *(names or [kind])


def _entries(changelog: str, version: str) -> Iterator[_Entry]:
    section = changelog.partition(f"\n## {version}\n")[2].partition("\n## ")[0]
    for subsection in section.split("\n### ")[1:]:
        heading, _, text = subsection.partition("\n")
        for cell, item in re.findall(r"(?m)^\|([^|]*)\||^- (.*(?:\n  .*)*)", text):
            entry = " ".join((cell or item).split())
            last_words = (words[-1] for words in _spans(_OWNERS.sub("", entry)) if words)
            names = {name for word in last_words for name in _suffixes(word)}
            words = {word for words in _spans(entry) for word in words}
            yield _Entry(heading, names, words.union(*(word.split(".") for word in words)))


def _spans(text: str) -> list[list[str]]:
    """Return the words of each span in backticks."""
    spans = re.findall(r"`([^`]+)`", _PLACEHOLDER.sub("{}", text))
    return [re.findall(r"[-\w./{}]+", span) for span in spans]


def _suffixes(word: str) -> list[str]:
    """``a.b.c`` also lists ``b.c`` and ``c``."""
    parts = word.split(".")
    return [".".join(parts[start:]) for start in range(len(parts))]
