"""Admission of concurrent calls. Their number is that of the program's threads, so none waits."""

from contextlib import AbstractContextManager, nullcontext

__all__ = ["Admission"]


class Admission:
    def admitted(self) -> AbstractContextManager[None]:
        return nullcontext()
