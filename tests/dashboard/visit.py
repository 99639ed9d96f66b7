"""Browser driver for the dashboard tests, with checks that apply to every page."""

import shutil
from collections.abc import Callable, Sequence
from types import TracebackType
from typing import Any, Final, Self

from tests import waiting
from tests.documents import ROOT

__all__ = [
    "BROWSER",
    "CORE",
    "OPTIONS",
    "PATIENCE_MS",
    "Visitor",
    "button",
    "drawn",
    "eventually",
    "expect",
    "look",
    "place_of",
    "run",
    "write",
]

BROWSER: Final = shutil.which("chromium")
AXE: Final = ROOT / "clients/dashboard/node_modules/axe-core/axe.min.js"
OPTIONS: Final = (
    # Keep Chromium from contacting its vendor.
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--no-first-run",
)
PATIENCE_MS: Final = 60_000
"""Far above the failure timeout of 15 s, which some pages must wait for."""

STILL_MS: Final = 150
"""Longer than Cytoscape's delay after a resize."""

CORE: Final = "document.querySelector('.canvas')?._cyreg?.cy"
"""The Cytoscape instance. A canvas offers no other way to inspect what is drawn."""


class Visitor:
    """Opens dashboard pages of the servers at ``urls``.

    On exit it asserts that no page raised an error, violated its Content-Security-Policy, or sent a
    request to any other host.
    """

    def __init__(self, browser: Any, urls: Sequence[str]) -> None:
        self._browser = browser
        self._urls = tuple(urls)
        self._contexts: list[Any] = []
        self.wrong: list[str] = []

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, _: TracebackType | None
    ) -> None:
        for context in self._contexts:
            context.close()
        if error is None:
            assert not self.wrong, "\n".join(self.wrong)

    def open(self, url: str | None = None, **options: Any) -> Any:
        """Open a page in a new browser context created with ``options``."""
        options.setdefault("viewport", {"width": 1440, "height": 900})
        context = self._browser.new_context(reduced_motion="reduce", **options)
        context.set_default_timeout(PATIENCE_MS)
        self._contexts.append(context)
        page = context.new_page()
        page.on("pageerror", lambda error: self.wrong.append(f"error: {error}"))
        page.on("dialog", lambda dialog: self.wrong.append(f"dialog: {dialog.message}"))
        page.on("console", self._note)
        page.on("request", self._look)
        page.goto(url or self._urls[0])
        return page

    def _note(self, message: Any) -> None:
        if "Content Security Policy" in message.text:
            self.wrong.append(message.text)

    def _look(self, request: Any) -> None:
        if not request.url.startswith((*self._urls, "data:", "blob:")):
            self.wrong.append(f"it asks {request.url}")


def expect(actual: Any) -> Any:
    """Playwright's ``expect``. The import is late, because ``make test`` does not install it."""
    from playwright import sync_api

    return sync_api.expect(actual)


def eventually(holds: Callable[[], Any], within_s: float = PATIENCE_MS / 1_000) -> Any:
    """Wait until ``holds`` returns a true value, and return it."""
    return waiting.eventually(holds, within_s)


def button(page: Any, name: str) -> Any:
    return page.get_by_role("button", name=name, exact=True)


def write(page: Any, script: str) -> Any:
    """Replace the text of the editor, and return the editor."""
    editor = page.get_by_role("textbox", name="Query")
    editor.press("Control+A")
    page.keyboard.insert_text(script)
    return editor


def run(page: Any, script: str) -> None:
    """Run a script once the opening view has filled the editor, and wait for its end."""
    page.get_by_role("textbox", name="Query").wait_for()  # a loading page has no placeholder either
    eventually(lambda: not page.locator(".cm-placeholder").count())
    write(page, script).press("Control+Enter")
    button(page, "Run").wait_for()


def drawn(page: Any) -> dict[str, Any]:
    """Return the page coordinates of the drawn nodes by name, and the number of edges."""
    found: dict[str, Any] = page.evaluate(
        f"""() => {{
          const core = {CORE}, box = core?.container().getBoundingClientRect();
          if (!core) return {{ nodes: {{}}, edges: 0 }}; // there is no picture
          const nodes = core.nodes().map((node) => {{
            const {{ x, y }} = node.renderedPosition();
            return [node.data("name"), [box.x + x, box.y + y]];
          }});
          return {{ nodes: Object.fromEntries(nodes), edges: core.edges().length }};
        }}"""
    )
    return found


def place_of(page: Any, name: str) -> tuple[float, float]:
    """Return a node's page coordinates once the layout has stopped moving."""
    places: list[Any] = [None]

    def is_still() -> bool:
        page.wait_for_timeout(STILL_MS)
        places.append(drawn(page)["nodes"].get(name))
        return places[-1] is not None and places[-1] == places[-2]

    eventually(is_still)
    x, y = places[-1]
    return x, y


def look(page: Any, what: str) -> None:
    """Assert that axe-core finds no accessibility violation on the page."""
    page.evaluate(AXE.read_text())
    found = page.evaluate("() => axe.run()")["violations"]
    assert not found, f"{what}: " + "\n".join(
        f"{rule['id']}, {rule['help']}: {[node['html'][:160] for node in rule['nodes'][:4]]}"
        for rule in found
    )
