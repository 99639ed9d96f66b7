"""The plugin loader: imports the sources that the server has sent, and locates errors in them."""

import errno
import inspect
import traceback
from collections.abc import Iterable
from importlib import import_module
from types import FrameType
from typing import Final

from kotoba_server.plugins.protocol import Failed, Load, Loaded
from kotoba_server.plugins.worker.importer import PREFIX, SourceImporter
from kotoba_server.plugins.worker.routines import Routine

__all__ = ["PluginLoader"]

_REASON_CHARACTERS_MAX: Final = 1_000


class PluginLoader:
    def __init__(self, request: Load) -> None:
        self._root, self._sources = f"{request.folder}/", request.sources
        self.routines: Final[dict[str, Routine]] = {}

    def load(self) -> Loaded | Failed:
        SourceImporter(self._root, self._sources).install()
        for file in (file for file in self._sources if not file.startswith("_")):
            namespace, location, known = file.removesuffix(".py"), file, len(self.routines)
            try:
                for key, body in list(vars(import_module(PREFIX + namespace)).items()):
                    if inspect.getattr_static(body, "_kotoba_mode", None):
                        code, name = inspect.unwrap(body).__code__, f"{namespace}.{key}"
                        location = self._location(code.co_filename, code.co_firstlineno)
                        self.routines[name] = Routine(name, body, location)
            except BaseException as error:
                return self.failure(error, location)
            if len(self.routines) == known:
                print(f"{file} has no @function or @procedure")
        return Loaded([routine.declaration for routine in self.routines.values()])

    def failure(self, error: BaseException, default_location: str) -> Failed:
        """Describe an error, and log its frames. Its text may quote values, and is not logged."""
        frames = list(traceback.walk_tb(error.__traceback__))
        location, text = self.innermost(reversed(frames)), str(error)
        if location:
            while not self.innermost(frames[:1]):
                del frames[0]
            stack = "".join(traceback.StackSummary.extract(iter(frames)).format())
            print(f"{type(error).__name__} in a plugin:\n{stack}", end="")
        if isinstance(error, SyntaxError) and str(error.filename).startswith(self._root):
            location, text = self._location(str(error.filename), error.lineno or 1), error.msg
        reason = f"{type(error).__name__}: {text[:_REASON_CHARACTERS_MAX]}".removesuffix(": ")
        if _is_failed_reservation(error):
            reason += " (--plugin-memory-bytes-max also limits reserved memory)"
        reason = reason.encode(errors="backslashreplace").decode()
        return Failed(reason, location or default_location, isinstance(error, MemoryError))

    def innermost(self, frames: Iterable[tuple[FrameType, int]]) -> str:
        """Return the location of the first frame that is in a plugin, or an empty string."""
        for frame, line in frames:
            if frame.f_code.co_filename.removeprefix(self._root) in self._sources:
                return self._location(frame.f_code.co_filename, line)
        return ""

    def _location(self, path: str, line: int) -> str:
        return f"{path.removeprefix(self._root)}, line {line}"


def _is_failed_reservation(error: BaseException) -> bool:
    if isinstance(error, OSError):
        return error.errno == errno.ENOMEM
    return isinstance(error, RuntimeError) and str(error) == "can't start new thread"
