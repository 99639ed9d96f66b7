"""Groups differences by kind, and shows the shortest samples of each."""

import re
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from tests.oracle.answers import Answer
from tests.oracle.comparison import Difference, surplus
from tests.oracle.known import subject_of

__all__ = ["Report", "described", "only_in"]

_WIDTH: Final = 300
_PARTICULARS: Final = re.compile(r"`.*?`|'.*?'|\".*?\"|\(.*|\S*\d\S*")


class Report:
    def __init__(self, differences: Iterable[Difference]) -> None:
        self.listed: Counter[str] = Counter()
        self.unlisted: dict[str, list[Difference]] = defaultdict(list)
        for difference in differences:
            if subject := subject_of(difference):
                self.listed[subject] += 1
            else:
                self.unlisted[_kind(difference)].append(difference)

    def lines(self, samples: int) -> Iterator[str]:
        for kind, found in sorted(self.unlisted.items()):
            yield f"{kind} ({len(found)})"
            for difference in sorted(found, key=lambda d: len("".join(_sent(d))))[:samples]:
                yield from (f"  {line}" for line in described(difference))
        yield from (f"listed, {subject}: {count}" for subject, count in self.listed.most_common())
        yield f"unlisted: {sum(map(len, self.unlisted.values()))}, of {len(self.unlisted)} kinds"


def described(difference: Difference) -> Iterator[str]:
    """Yield the lines that show what was sent, and both answers."""
    aspect, _, _, neo4j, kotoba = difference
    yield from _sent(difference)
    yield f"  Neo4j:  {_shown(aspect, neo4j, kotoba)[:_WIDTH]}"
    yield f"  Kotoba: {_shown(aspect, kotoba, neo4j)[:_WIDTH]}"


def only_in(rows: Sequence, others: Sequence) -> str:
    """Return the rows that ``others`` lacks, shortest first: of a graph, its nodes."""
    return " ".join(sorted(surplus(Answer(rows=rows), Answer(rows=others)), key=len))


def _kind(difference: Difference) -> str:
    aspect, case, _, neo4j, kotoba = difference
    detail = ""
    if aspect == "statuses":
        detail = " / ".join(" ".join(answer.statuses[:2]) for answer in (neo4j, kotoba))
    elif neo4j.error or kotoba.error:
        words = _PARTICULARS.sub("", (neo4j.message or kotoba.message).partition("\n")[0]).split()
        detail = f"{' / '.join(filter(None, difference.codes))}, {' '.join(words[:5])}"
    elif aspect == "notifications":
        detail = ", ".join(sorted({*neo4j.notifications} ^ {*kotoba.notifications}))
    elif aspect == "counters":
        detail = ", ".join(sorted(dict(neo4j.counters.items() ^ kotoba.counters.items())))
    return ": ".join(filter(None, (aspect, case.topic, detail)))


def _sent(difference: Difference) -> Iterator[str]:
    """Yield the statement, after the last few writes that preceded it."""
    case, statement = difference.case, difference.statement
    sent = case.statements
    if statement in sent:
        sent = [*(s for s in sent[: sent.index(statement)] if s.may_write), statement]
    if case.ending:
        yield f"in a transaction that ends with {case.ending}:"
    for text, parameters, _ in sent[-4:]:
        yield " ".join(text.splitlines()) + (f"  // {parameters}"[:_WIDTH] if parameters else "")


def _shown(aspect: str, answer: Answer, other: Answer) -> str:
    if answer.error:
        return f"{answer.error.rpartition('.')[2]}: " + answer.message.partition("\n")[0]
    if aspect in ("rows", "graph", "schema"):
        return f"{len(answer.rows)} rows, only here: {only_in(answer.rows, other.rows)}"
    return repr(getattr(answer, aspect, answer.rows))
