"""Tests that each reader of text takes only UTF-8, a byte order mark or a given encoding."""

import gzip
import io

import pytest

from cluster_core.files.decoding import DecodedText
from kotoba_server.cli.commands.client import read_argument
from kotoba_server.command_errors import CommandFailed
from tests.app.importer.planned import rows_of

FILLER = "x" * 999
FILES = {
    "a.csv": ("name\n", f"{FILLER}\n", "{}\n"),
    "cr.csv": ("name\r", f"{FILLER}\r", "{}\r"),
    "a.ndjson": ("\n", f'{{"name": "{FILLER}"}}\n', '{{"name": "{}"}}\n'),
    "a.json": ("[\n", f'{{"name": "{FILLER}"}},\n', '{{"name": "{}"}}]'),
}


def text_of(name, value):
    """Return a file that has ``value`` in line 302, beyond the first piece that is read."""
    head, row, last = FILES[name]
    return head + row * 300 + last.format(value)


def last_name(folder, name, content, **options):
    return rows_of(folder, {name: content}, [name], **options)[-1].properties["name"]


@pytest.mark.parametrize("name", FILES)
@pytest.mark.parametrize("pack", [bytes, gzip.compress])
@pytest.mark.parametrize(
    ("value", "encoding", "line"),
    [("Größe", "cp1252", 302), ("山田さくら", "cp932", 302), ("Ada", "utf-16-le", 1)],
)
def test_another_encoding_needs_the_option(tmp_path, name, pack, value, encoding, line):
    content = pack(text_of(name, value).encode(encoding))
    with pytest.raises(CommandFailed, match=f"{name}: line {line}: not UTF-8; .*--encoding"):
        last_name(tmp_path, name, content)
    assert last_name(tmp_path, name, content, encoding=encoding) == value


@pytest.mark.parametrize("name", FILES)
@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16", "utf-32"])
@pytest.mark.parametrize("given", [None, "cp1252"])
def test_a_byte_order_mark_decides(tmp_path, name, encoding, given):
    content = text_of(name, "Zoë").encode(encoding)
    assert last_name(tmp_path, name, content, encoding=given) == "Zoë"


@pytest.mark.parametrize(
    ("content", "encoding", "said"),
    [
        ("name\nZoë\n".encode() + b"Ren\xe9\n", None, "line 3: not UTF-8"),
        ("name\nZoë".encode()[:-1], None, "line 2: not UTF-8"),
        ("name\nZoë".encode("utf-16")[:-1], None, "line 2: not UTF-16"),
        ("name\nZoë".encode("utf-16-le"), "utf-16", "line 1: not UTF-16"),
        (b"name\n\x81\n", "cp1252", "line 2: not CP1252"),
    ],
)
def test_one_invalid_byte_refuses_the_file(tmp_path, content, encoding, said):
    with pytest.raises(CommandFailed, match=said):
        last_name(tmp_path, "a.csv", content, encoding=encoding)


def test_graphml_in_a_code_page_needs_its_declaration(tmp_path):
    text = (
        '<graphml><key id="k" attr.name="name"/><graph>\n'
        '<node id="a"><data key="k">Zoë</data></node></graph></graphml>'
    )
    with pytest.raises(CommandFailed, match=r"line 2, .*<\?xml .*\?>") as raised:
        last_name(tmp_path, "a.graphml", text.encode("cp1252"))
    declaration = str(raised.value).partition("begin it like ")[2]
    assert last_name(tmp_path, "a.graphml", (declaration + text).encode("cp1252")) == "Zoë"


@pytest.fixture(params=["file", "stdin"])
def read_script(request, tmp_path, monkeypatch):
    def read(content):
        (path := tmp_path / "a.cypher").write_bytes(content)
        stdin = io.TextIOWrapper(io.BytesIO(content), "utf-8", "surrogateescape")
        monkeypatch.setattr("sys.stdin", stdin)
        return read_argument("-" if request.param == "stdin" else f"@{path}")

    return read


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_a_script_is_utf8_or_has_a_byte_order_mark(read_script, encoding):
    assert read_script("RETURN\r\n'é'".encode(encoding)).splitlines() == ["RETURN", "'é'"]


def test_a_script_in_a_code_page_is_refused_with_its_line(read_script):
    with pytest.raises(CommandFailed, match="line 2: not UTF-8; save it as UTF-8"):
        read_script("RETURN\r\n'é'".encode("cp1252"))


def test_a_zero_byte_after_the_first_line_is_text_whatever_ends_the_lines():
    content = b"id,name\r1,a\r2,b\0c\r"
    assert DecodedText(io.BufferedReader(io.BytesIO(content))).read() == content.decode()
