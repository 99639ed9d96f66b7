"""Tells a regression from chance, by running a suspect again on both releases.

A result may depend on CIDs or on a race, in both releases alike. A suspect is confirmed once the
subject has deviated ``DEVIATIONS_MIN`` times, and the previous release never in as many runs. If
the two behave alike, that happens to about one suspect in ``2 ** DEVIATIONS_MIN`` at worst.
"""

from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any, Final, NamedTuple

from tests.oracle.regressions.intended_breaks import Break, break_of

__all__ = ["DEVIATIONS_MIN", "Deviation", "Findings", "Trial", "against_all", "tallied"]

DEVIATIONS_MIN: Final = 12
_RUNS_PER_DEVIATION: Final = 6
"""A suspect that deviates more rarely is given up, which bounds the runs."""


class Deviation(NamedTuple):
    kind: str
    runs: int
    """The runs of the subject that show it."""
    lines: Sequence[str]


class Trial(NamedTuple):
    """A case, schedule or workload, with endless runs on the previous release and the subject."""

    subjects: Sequence[str]
    """Its topic and statements, by which an intended break names it."""
    previous: Iterator
    subject: Iterator
    judge: Callable[[list, list], list[Deviation]]
    """Takes the runs of the previous release and of the subject. Without any of the former, it
    returns all that could turn out to be a regression."""
    first_runs: int = 1


class Findings:
    """Collects regressions. Of each kind, only the first ``samples`` suspects are confirmed."""

    def __init__(self, samples: int) -> None:
        self._samples = samples
        self.confirmed: dict[str, list[Deviation]] = {}
        self.similar: Counter[str] = Counter()
        self.intended: Counter[Break] = Counter()
        self.unconfirmed: list[Deviation] = []

    def examine(self, trial: Trial) -> None:
        previous, subject = [], [next(trial.subject) for _ in range(trial.first_runs)]
        while suspects := trial.judge(previous, subject):
            if len(previous) < len(subject):
                previous.append(next(trial.previous))
                continue
            if intended := break_of(trial.subjects):
                self.intended[intended] += 1
                return
            new = [suspect for suspect in suspects if not self._has_samples(suspect.kind)]
            runs = max((suspect.runs for suspect in new), default=0)
            if runs >= DEVIATIONS_MIN or len(subject) >= runs * _RUNS_PER_DEVIATION:
                self._add(suspects)
                return
            subject.append(next(trial.subject))

    def update(self, other: Findings) -> None:
        for kind, found in other.confirmed.items():
            self.confirmed.setdefault(kind, []).extend(found)
        self.similar += other.similar
        self.intended += other.intended
        self.unconfirmed += other.unconfirmed

    def lines(self) -> Iterator[str]:
        for (subject, name), count in sorted(self.intended.items()):
            yield f"intended, see `{name}` in the changelog: {subject} ({count})"
        for suspect in self.unconfirmed:
            yield f"too rare to confirm, {suspect.kind}"
            yield from (f"  {line}" for line in suspect.lines)
        for kind, found in sorted(self.confirmed.items()):
            yield f"{kind} ({len(found)}, and {self.similar[kind]} more suspects)"
            yield from (f"  {line}" for deviation in found for line in deviation.lines)
        yield f"regressions: {len(self.confirmed)} kinds"

    def _has_samples(self, kind: str) -> bool:
        return len(self.confirmed.get(kind, ())) >= self._samples

    def _add(self, suspects: list[Deviation]) -> None:
        rare = []
        for suspect in suspects:
            if self._has_samples(suspect.kind):
                self.similar[suspect.kind] += 1
            elif suspect.runs >= DEVIATIONS_MIN:
                self.confirmed.setdefault(suspect.kind, []).append(suspect)
            else:
                rare.append(suspect)
        if rare == suspects:
            self.unconfirmed += rare


def against_all(
    compare: Callable[[Any, Any], Mapping[str, Sequence[str]]], previous: list, subject: list
) -> list[Deviation]:
    """Return the deviations of the subject's runs that no run of the previous release explains.

    ``compare`` takes one run of each, and returns the lines for each kind of regression.
    """
    runs, lines = Counter(), {}
    distinct = [before for before, _ in tallied(previous)]
    for after, count in tallied(subject):
        first, *others = (compare(before, after) for before in distinct)
        for kind in set(first).intersection(*others):
            runs[kind] += count
            lines.setdefault(kind, first[kind])
    return [Deviation(kind, runs[kind], lines[kind]) for kind in sorted(runs)]


def tallied(values: Sequence) -> list[tuple[Any, int]]:
    """Return each value with a distinct ``repr`` and its count, the most frequent first."""
    texts = [*map(repr, values)]
    return [(values[texts.index(text)], count) for text, count in Counter(texts).most_common()]
