"""Details of a request that its text or path does not show. They hold names, and never values."""

import re
from collections import Counter
from collections.abc import Iterable
from contextlib import suppress
from typing import Any, Final
from urllib.parse import parse_qsl

from cluster_core.common.hlc import format_timestamp, parse_timestamp
from cluster_core.common.types import Timestamp
from cluster_core.errors import InvalidRequest
from cluster_core.graph.evaluation.keyed_operations import FindingOperation
from cluster_core.graph.requests.operations import BatchOperation, Operation

__all__ = ["AnyOperation", "Details"]

LABELS_MAX: Final = 100
LABEL_CHARACTERS_MAX: Final = 256

AnyOperation = Operation | BatchOperation | FindingOperation


class Details:
    """Collects the optional fields of a line."""

    def __init__(self) -> None:
        self.fields: Final[dict[str, Any]] = {}

    def note_as_of(self, as_of: Timestamp | str) -> None:
        with suppress(InvalidRequest):  # the request fails too
            timestamp = parse_timestamp(as_of) if isinstance(as_of, str) else as_of
            self.fields["asOf"] = format_timestamp(timestamp)

    def note_query_string(self, query_string: bytes) -> None:
        """Other parameters are left out: a cursor, for one, may contain property values."""
        parameters = dict(parse_qsl(query_string.decode(errors="replace")))
        if "as_of" in parameters:
            self.note_as_of(parameters["as_of"])
        self._note_labels({parameters.get("label"), *parameters.get("labels", "").split(",")})

    def note_body(self, request: object) -> None:
        """Note the validated model of any JSON request, by the field names that all share."""
        if as_of := getattr(request, "as_of", None):
            self.note_as_of(as_of)
        query = getattr(request, "query", None)
        if kind := getattr(query, "kind", None):
            self.fields["operations"] = {kind: 1}
        self._note_labels(set(_labels_of(query if kind else request)))

    def note_operations(self, operations: Iterable[AnyOperation]) -> None:
        kinds, labels = Counter[str](), set[str | None]()
        for item in operations:
            operation = getattr(item, "operation", item)
            kinds[type(operation).__name__] += 1
            labels.update(_labels_of(operation))
            if isinstance(item, FindingOperation):
                labels.update(key.label for key in item.keys.values())
        self.fields["operations"] = {_snake_case(kind): count for kind, count in kinds.items()}
        self._note_labels(labels)

    def _note_labels(self, labels: set[str | None]) -> None:
        if names := sorted(label[:LABEL_CHARACTERS_MAX] for label in labels if label):
            self.fields["labels"] = names[:LABELS_MAX] + ["…"] * (len(names) > LABELS_MAX)


def _labels_of(subject: object) -> tuple[str | None, ...]:
    several = getattr(subject, "labels", None) or getattr(subject, "edge_labels", None) or ()
    return getattr(subject, "label", None), *several


def _snake_case(name: str) -> str:
    return re.sub(r"\B(?=[A-Z])", "_", name).lower()
