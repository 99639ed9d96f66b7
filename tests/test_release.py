"""Tests that every part of a release has the number of ``common/release.py``, and its licences."""

import json
import re
import tomllib

import pytest

from cluster_core.common.release import VERSION
from tests.documents import ROOT


def text_of(name):
    return (ROOT / name).read_text()


def test_the_package_takes_its_version_from_the_source():
    project = tomllib.loads(text_of("pyproject.toml"))
    assert "version" in project["project"]["dynamic"]
    assert f'\nVERSION = "{VERSION}"\n' in text_of(project["tool"]["hatch"]["version"]["path"])


def test_the_changelog_begins_with_the_version():
    assert re.search(r"(?m)^## (.+)", text_of("CHANGELOG.md"))[1] == VERSION


def test_the_python_client_has_the_version():
    project = tomllib.loads(text_of("clients/python/pyproject.toml"))["project"]
    assert project["version"] == VERSION, "run: make clients"


@pytest.mark.parametrize("name", ["openapi", "asyncapi"])
def test_an_api_document_has_the_version(name):
    info = json.loads(text_of(f"openapi/{name}.json"))["info"]
    assert info["version"] == VERSION, "run: make clients"


@pytest.mark.parametrize("name", ["typescript", "dashboard"])
def test_an_npm_package_has_the_version(name):
    package = json.loads(text_of(f"clients/{name}/package.json"))
    lock = json.loads(text_of(f"clients/{name}/package-lock.json"))
    versions = {package["version"], lock["version"], lock["packages"][""]["version"]}
    assert versions == {VERSION}, "run: make clients"


@pytest.mark.parametrize(
    ("name", "pattern"),
    [
        ("clients/typescript/README.md", r"kotoba-client-(.+)\.tgz"),
        ("docs/operate/kubernetes.md", r"/kotoba:([0-9.]+)"),
        ("docs/reference/http-cluster.md", r'"version":"(\d+\.\d+\.\d+)"'),
        ("docs/start/quickstart.md", r"seen by node\d (.+)"),
    ],
)
def test_examples_show_the_version(name, pattern):
    assert set(re.findall(pattern, text_of(name))) == {VERSION}


def test_the_helm_chart_has_the_version():
    assert re.findall(r"(?m)^(?:v|appV)ersion: (.+)", text_of("helm/Chart.yaml")) == [VERSION] * 2


@pytest.mark.parametrize("folder", ["clients/python", "clients/typescript", "helm"])
def test_a_package_carries_the_licence(folder: str) -> None:
    assert text_of(f"{folder}/LICENSE") == text_of("LICENSE")


def test_the_dashboard_carries_the_licences_of_what_it_bundles() -> None:
    notices = text_of("app/kotoba_server/gateway/page/licenses.txt")
    direct = json.loads(text_of("clients/dashboard/package.json"))["dependencies"].keys()
    indirect = {"@lezer/common", "jwt-decode"}
    for name in (direct - {"esbuild"}) | indirect:
        assert f"\n{name} " in notices
        assert text_of(f"clients/dashboard/node_modules/{name}/LICENSE").strip() in notices
    assert "\nesbuild " not in notices
