"""Tests of the log formats."""

import logging

import pytest

from kotoba_server.logs import configure_logs


@pytest.mark.parametrize("format_", ["text", "json"])
def test_a_name_cannot_inject_a_log_line(
    format_: str, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    root = logging.getLogger()
    monkeypatch.setattr(root, "handlers", [])
    monkeypatch.setattr(root, "level", root.level)
    configure_logs("info", format_)  # type: ignore[arg-type]
    logging.getLogger("kotoba").info(
        "the index on %s is ready", "a\n2026 \x1b[2J\x85administration"
    )
    (line,) = capsys.readouterr().err.splitlines()
    assert "\\n2026" in line
    assert "\x1b[2J" not in line


@pytest.mark.parametrize("format_", ["text", "json"])
def test_a_traceback_omits_local_variables(format_, capsys, monkeypatch):
    root = logging.getLogger()
    monkeypatch.setattr(root, "handlers", [])
    monkeypatch.setattr(root, "level", root.level)
    configure_logs("info", format_)
    api_key = "terces"[::-1]
    try:
        raise ValueError(len(api_key))
    except ValueError:
        logging.getLogger("kotoba").exception("a request failed")
    logged = capsys.readouterr().err
    assert "ValueError" in logged
    assert api_key not in logged
