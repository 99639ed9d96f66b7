"""Import hook of last resort that makes ``import app`` yield ``kotoba_server``.

Earlier releases installed the server under the name ``app``, which many projects use for their own
code. The old name therefore applies only where nothing else provides it. The submodules are then
resolved by ``cluster_core.compat``.

``kotoba_app_alias.pth`` imports this module when the interpreter starts, so it must stay cheap.
It is installed with a pytest plugin, so pytest would warn of that early import but for this word:
PYTEST_DONT_REWRITE
"""

import os
import sys

TYPE_CHECKING = False  # avoids importing typing at start-up
if TYPE_CHECKING:
    from importlib.machinery import ModuleSpec
    from types import ModuleType

_OLD, _NEW = "app", "kotoba_server"


class _Hook:
    """Meta path finder and loader for the one name ``app``.

    It comes first in ``sys.meta_path`` and asks the other finders itself. As the last finder it
    would lose to the folder ``app/`` of a source checkout, which Python takes for a namespace.
    """

    _is_searching = False
    """Breaks the recursion with another finder that also asks all others. The import system holds
    its global lock during a search, so one flag serves all threads.
    """

    def find_spec(self, name: str, path: object = None, target: object = None) -> ModuleSpec | None:
        if name != _OLD or path is not None or self._is_searching:
            return None
        others = (one for one in sys.meta_path if one is not self and hasattr(one, "find_spec"))
        self._is_searching = True
        try:
            found = next(filter(None, (one.find_spec(name, None) for one in others)), None)
        finally:
            self._is_searching = False
        if found is not None and not _is_source_folder(found):
            return found
        from importlib.machinery import ModuleSpec

        return ModuleSpec(name, self, is_package=True)  # type: ignore[arg-type]

    def create_module(self, spec: ModuleSpec) -> None:
        return None

    def exec_module(self, module: ModuleType) -> None:
        sys.modules[_OLD] = __import__(_NEW)


def _is_source_folder(spec: ModuleSpec) -> bool:
    """Return whether ``spec`` is a namespace that consists only of this project's ``app/``."""
    folders = list(spec.submodule_search_locations or ())
    ours = all(os.path.isdir(os.path.join(folder, _NEW)) for folder in folders)
    return spec.origin is None and bool(folders) and ours


sys.meta_path.insert(0, _Hook())
