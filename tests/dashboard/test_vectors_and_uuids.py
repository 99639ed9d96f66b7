"""Tests that the dashboard shows, downloads and keeps vectors and UUIDs."""

import subprocess
import sys
from pathlib import Path

import pytest

from kotoba_client import Client, Uuid, Vector
from kotoba_server.daemon.dev_cluster import LocalCluster
from tests.dashboard.visit import Visitor, button, expect, run

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.full]

PROPERTIES = {
    "name": "Intro",
    "embedding": Vector([n / 10 for n in range(-1, 383)], "FLOAT32"),
    "id": Uuid("550e8400-e29b-41d4-a716-446655440000"),
}
SHOWN = ["vector([-0.1, 0.0, 0.1, 0.2, …], 384, FLOAT32)", str(PROPERTIES["id"])]


def test_they_are_abbreviated_only_on_the_screen(
    visitor: Visitor, cluster: LocalCluster, tmp_path: Path
) -> None:
    with Client(*cluster.urls) as db:
        db.cypher("CREATE (c:Chunk) SET c = $p", {"p": PROPERTIES})
        page = visitor.open()
        run(page, "MATCH (c:Chunk) RETURN c.embedding AS embedding, c.id AS id, c.name AS name")
        expect(page.get_by_role("cell")).to_have_text([*SHOWN, "Intro"])

        page.get_by_text("Download", exact=True).click()
        with page.expect_download() as started:
            button(page, "Table as CSV").click()
        started.value.save_as(saved := tmp_path / "saved.csv")
        command = [Path(sys.executable).with_name("kotoba"), "--url", cluster.urls[0], "import"]
        subprocess.run([*command, f"--nodes=Copy={saved}"], check=True)
        assert [node.properties for node in db.find_nodes("Copy")] == [PROPERTIES]

        run(page, "MATCH (c:Chunk) RETURN c, 1")
        page.get_by_role("cell").get_by_role("button", name="Intro").click()
        panel = page.get_by_label("Selected")
        expect(panel.locator("dd", has_text="vector(")).to_have_text(SHOWN[0])
        button(panel, "Edit").click()
        page.get_by_label("Value of id").fill(other := str(PROPERTIES["id"]).replace("5", "6"))
        button(page, "Save").click()
        expect(panel).to_contain_text(other)
        expected = PROPERTIES | {"id": Uuid(other)}
        assert [node.properties for node in db.find_nodes("Chunk")] == [expected]
