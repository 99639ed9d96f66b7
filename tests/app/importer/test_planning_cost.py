"""Tests that planning reads a file, and visits a column, a fixed number of times."""

import pytest

from kotoba_server.importer import reading
from kotoba_server.importer.planning import inference
from tests.app.importer.planned import planned


def table(width, *rows, kind=""):
    header = ",".join(f"c{place}{kind}" for place in range(width))
    return "\n".join([header, *(",".join([cell] * width) for cell in rows)]) + "\n"


def calls(monkeypatch, module, name, folder, files):
    """Count the calls of a function while these files of one label are planned and read."""
    function, made = getattr(module, name), []
    with monkeypatch.context() as patch:
        patch.setattr(module, name, lambda *given: made.append(1) or function(*given))
        planned(folder, files, [f"P={file}" for file in files])
    return len(made)


@pytest.mark.parametrize(
    "tables",
    [
        [(("1", "2"), ""), (("0.5",), ":float")],
        [(("1", "2"), ""), (("0.5",), "")],
        [(("1.05", "2.250"), "")],
        [(("3.9", "3.10"), "")],
        [(("['a']",), ":string[]")],
    ],
    ids=["declared floats", "inferred floats", "padded", "versions", "lists"],
)
def test_more_columns_need_no_more_passes(tmp_path, monkeypatch, tables):
    def passes(width):
        files = {
            f"{n}.csv": table(width, *rows, kind=kind) for n, (rows, kind) in enumerate(tables)
        }
        return calls(monkeypatch, reading, "_content", tmp_path, files)

    assert 0 < passes(2) == passes(12)


@pytest.mark.parametrize(("width", "count"), [(10, 1), (1, 10)])
def test_the_work_is_linear_in_columns_and_in_files(tmp_path, monkeypatch, width, count):
    def visits(width, count):
        files = {f"{n}.csv": table(2 * width, "1", "2") for n in range(count)}
        return calls(monkeypatch, inference, "_may_join_items", tmp_path, files)

    assert 0 < visits(width, count) <= 10 * visits(1, 1)
