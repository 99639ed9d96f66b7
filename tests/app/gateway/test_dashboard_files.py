"""Tests how the dashboard's page and static files are served."""

import shutil
from pathlib import Path

import httpx
import pytest

from kotoba_server.gateway import dashboard


@pytest.fixture(autouse=True)
def page(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    folder = tmp_path / "page"
    folder.mkdir()
    (folder / "index.html").write_text("the page")
    (tmp_path / "secret").write_text("beside the page")
    monkeypatch.setattr(dashboard, "PAGE", folder)
    return folder


@pytest.mark.parametrize(
    "path", ["/", "/dashboard", "/dashboard/index.html", "/dashboard%2Findex.html"]
)
async def test_the_dashboard_cannot_be_framed_under_any_path(
    client: httpx.AsyncClient, path: str
) -> None:
    answer = await client.get(path, headers={"Accept": "text/html"})
    assert answer.text == "the page"
    assert "frame-ancestors 'none'" in answer.headers["content-security-policy"]
    assert answer.headers["x-content-type-options"] == "nosniff"


@pytest.mark.parametrize("name", ["..%2Fsecret", "%2e%2e/secret", "%00", ""])
async def test_no_other_files_are_served(client: httpx.AsyncClient, name: str) -> None:
    assert (await client.get(f"/dashboard/{name}")).status_code == 404


async def test_an_unbuilt_dashboard_says_how_to_build_it(
    client: httpx.AsyncClient, page: Path
) -> None:
    shutil.rmtree(page)
    assert "make dashboard" in (await client.get("/dashboard")).text
    assert (await client.get("/dashboard/main.js")).status_code == 404
