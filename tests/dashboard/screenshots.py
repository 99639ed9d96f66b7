"""Takes the dashboard screenshots for the documentation: ``make screenshots``.

They show a real three-server cluster with Python's standard library as its graph, under write load;
at the end one server is killed. ``test_screenshots.py`` runs this on a small scale.
"""

import asyncio
import itertools
import threading
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

from kotoba_client import AsyncClient, Client
from kotoba_server.cli.demo.code_graph import read_code_graph, standard_library
from kotoba_server.cli.demo.load import load_edges, load_vertices
from kotoba_server.daemon.dev_cluster import LocalCluster
from tests.dashboard.visit import BROWSER, OPTIONS, Visitor, drawn, eventually, place_of, run
from tests.documents import ROOT

IMAGES: Final = ROOT / "docs/images"
PORT: Final = 8080
MODULE: Final = "http.client"
QUERY: Final = (
    f"MATCH path = (:Module {{name: '{MODULE}'}})-[:IMPORTS*1..2]-() RETURN path LIMIT 32"
)
PROFILED: Final = (
    "PROFILE MATCH (m:Module)<-[:IMPORTS]-(other) WHERE other.name STARTS WITH 'http'\n"
    "RETURN m.name, count(*) AS importers ORDER BY importers DESC LIMIT 10"
)
IMPORTS: Final = "{nodeLabels: ['Module'], relationshipTypes: ['IMPORTS']}"
ANALYSES: Final = (
    f"CALL algo.louvain({IMPORTS}) YIELD node, communityId SET node.community = communityId",
    f"CALL algo.pageRank({IMPORTS}) YIELD node, score SET node.rank = round(score, 2)",
)
WRITTEN_S: Final = 45.0
PAUSE_S: Final = 0.02


def main() -> None:
    from playwright.sync_api import sync_playwright

    IMAGES.mkdir(exist_ok=True)
    with LocalCluster(3, port=PORT) as cluster, sync_playwright() as playwright:
        cluster.wait_ready(60)
        browser = playwright.chromium.launch(executable_path=BROWSER, args=OPTIONS)
        with Visitor(browser, cluster.urls) as visitor:
            photograph(visitor.open(), cluster, standard_library(), IMAGES, WRITTEN_S)
        browser.close()


def photograph(
    page: Any, cluster: LocalCluster, library: Path, folder: Path, written_s: float
) -> None:
    """Save the screenshots in ``folder``. Their charts show ``written_s`` seconds of writes."""
    in_background(lambda: asyncio.run(load(cluster.urls, library)), page)
    page.reload()  # the first screenshot shows the fully loaded graph
    eventually(lambda: drawn(page)["nodes"])
    with somebody_writing(cluster.urls):
        run(page, QUERY)
        eventually(lambda: MODULE in drawn(page)["nodes"])
        page.get_by_text("Style", exact=True).click()
        page.get_by_label("Colour nodes by").select_option("category:community")
        page.get_by_label("Size nodes by").select_option("scale:rank")
        page.keyboard.press("Escape")
        eventually(lambda: is_chosen(page))
        take(page, folder, "dashboard")
        page.keyboard.press("Escape")
        run(page, PROFILED)
        take(page, folder, "plan")
        page.wait_for_timeout(written_s * 1_000)
        cluster.kill("node3")
        page.get_by_role("button", name="What to do").click()
        page.get_by_role("link", name="Cluster").click()
        page.wait_for_timeout(5_000)
        take(page, folder, "node-down")


def is_chosen(page: Any) -> bool:
    """Click the module and report if it is selected. A click can miss while the layout moves."""
    page.mouse.click(*place_of(page, MODULE))
    page.wait_for_timeout(2_000)
    return bool(page.get_by_text("Storage").count())


def in_background(act: Any, page: Any) -> None:
    """Run ``act`` in another thread, because Playwright's event loop occupies this one."""
    thread = threading.Thread(target=act)
    thread.start()
    while thread.is_alive():
        page.wait_for_timeout(500)


async def load(urls: Sequence[str], library: Path) -> None:
    graph = read_code_graph(library)
    async with AsyncClient(*urls) as db:
        await db.create_index("Module", "name", unique=True)
        cids = await load_vertices(db, graph, lambda _: None)
        await load_edges(db, graph, cids, lambda _: None)
        for statement in ANALYSES:
            await db.cypher(statement)
        await db.create_database("staging")  # with a second database, the page has a selector


@contextmanager
def somebody_writing(urls: Sequence[str]) -> Iterator[None]:
    """Update run counters and read a module in the background, so that the charts show activity."""
    is_over = threading.Event()

    def write() -> None:
        with Client(*urls) as db:
            functions = list(db.find_nodes("Function", limit=300))
            for i, function in enumerate(itertools.cycle(functions)):
                if is_over.wait(PAUSE_S):
                    return
                db.update_node(function.cid, {"runs": i})
                db.cypher("MATCH (m:Module {name: $name}) RETURN m.rank", {"name": MODULE})

    writer = threading.Thread(target=write)
    writer.start()
    try:
        yield
    finally:
        is_over.set()
        writer.join()


def take(page: Any, folder: Path, name: str) -> None:
    """Take a screenshot in the light and in the dark colour scheme."""
    for scheme in ("light", "dark"):
        page.emulate_media(color_scheme=scheme, reduced_motion="reduce")
        page.mouse.move(0, 0)
        page.wait_for_timeout(1_000)
        page.screenshot(path=folder / f"{name}-{scheme}.png")


if __name__ == "__main__":
    main()
