"""Tests of the files of ``LOAD CSV``: their format, their bounds and the import folder."""

import gzip
import io
import os
import zipfile
from contextlib import AsyncExitStack, aclosing

import pytest
from hypothesis import given
from hypothesis import strategies as st

from cluster_core.common.config import ImportConfig
from cluster_core.errors import Overloaded
from cluster_core.files import files
from cluster_core.files.errors import Unreadable
from cluster_core.files.files import RECORD_BYTES_MAX, CsvFiles, CsvFormat
from cluster_core.files.lines import Lines
from cluster_core.files.locations import locate, name_of, redirected
from cluster_core.files.records import CypherRecords
from cluster_core.files.unpacking import ANY_RATIO_BYTES

LISTS, MAPS = CsvFormat(",", has_headers=False), CsvFormat(",", has_headers=True)


@pytest.fixture
def folder(tmp_path):
    (tmp_path / "import").mkdir()
    return tmp_path / "import"


async def read(folder, url, format=LISTS, **settings):
    chunks = CsvFiles(ImportConfig(folder=str(folder), **settings), None).read(url, format)
    return [row async for chunk in chunks for row in chunk.rows]


async def parsed(folder, content, format=LISTS, **settings):
    (folder / "a.csv").write_bytes(content)
    return await read(folder, "file:///a.csv", format, **settings)


def zipped(members, method=zipfile.ZIP_DEFLATED):
    with zipfile.ZipFile(buffer := io.BytesIO(), "w", method) as archive:
        for name, content in members.items():
            archive.writestr(name, content)
    return buffer.getvalue()


@pytest.mark.parametrize(
    ("content", "rows"),
    [
        (b"", []),
        (b'a,,"", \n', [["a", None, "", " "]]),
        (b'\xef\xbb\xbf"a",b\r\n\r\nc,d', [["a", "b"], ["c", "d"]]),
        (b'a,"b\nc"\rd,e\r', [["a", "b\nc"], ["d", "e"]]),
        (b"a\r\r\nb\r\r\n", [["a"], ["b"]]),
        (b'"a\r\n\n"",""\n",""\n', [['a\r\n\n","\n', ""]]),
        (rb'"a\"b","c\\","d\e",f\\g,5" x""', [['a"b', "c\\", "d\\e", "f\\\\g", '5" x""']]),
    ],
)
@pytest.mark.parametrize(
    "pack", [bytes, gzip.compress, lambda it: zipped({"d/a.csv": it, "__MACOSX/._a.csv": b"x"})]
)
async def test_fields_are_read_as_in_neo4j(folder, content, rows, pack):
    assert await parsed(folder, pack(content)) == rows


@given(
    st.lists(st.lists(st.none() | st.text('a",;\\\n\r]', max_size=6), min_size=2), max_size=4),
    st.sampled_from(",;\t]^"),
    st.sampled_from([None, '""', '\\"']),
)
def test_quoted_fields_survive_a_round_trip(rows, delimiter, quote):
    def written(field):
        if field is None:
            return ""
        field = field.replace("\\", "\\\\") if quote else field
        return '"' + field.replace('"', quote or '""') + '"'

    text = "h\n" + "".join(delimiter.join(map(written, row)) + "\n" for row in rows)
    lines = Lines(io.BufferedReader(io.BytesIO(text.encode())))
    records = CypherRecords(lines, delimiter, backslash_escapes=quote is not None)
    assert list(iter(records.values, None)) == [["h"], *rows]


async def test_strict_quotes_keep_backslashes(folder):
    assert await parsed(folder, rb'"C:\a\\b\",""', strict_quotes=True) == [["C:\\a\\\\b\\", ""]]


async def test_a_map_has_exactly_the_named_columns(folder):
    rows = await parsed(folder, b"a,,b\n1\n1,2,3,4\n", MAPS)
    assert rows == [{"a": "1", "b": None}, {"a": "1", "b": "3"}]


MALFORMED = {
    "line 2: invalid CSV: a quote is never closed": lambda: b'a\n"b\nc\n',
    "line 3: invalid CSV: text follows a closing quote": lambda: b'"a\nb"\n"c"d\n',
    "closing quote.*--import-strict-quotes": lambda: rb'"[""a\""b""]"',
    "never closed.*--import-strict-quotes": lambda: rb'"C:\",1',
    "line 2: not UTF-8": lambda: "a\nZoë\n".encode("latin-1"),
    "line 3: not UTF-8": lambda: "a\rb\rZoë\r".encode("latin-1"),
    "line 1: not UTF-8": lambda: "a,b\n".encode("utf-16-le"),
    "line 2 is longer than 2 MiB": lambda: b"a\n" + b"x" * (RECORD_BYTES_MAX + 1),
    "line 2: the row is longer than 2 MiB": lambda: b'a\n"' + (b"x" * 1023 + b"\n") * 2049,
    "line 1 has more than 20,000 fields": lambda: b"," * 20_000,
    "cannot read on after line 2": lambda: gzip.compress(b"a\nb\n")[:-4],
    "cannot read on after line 0": lambda: gzip.compress(b"a\n")[:10] + b"\xff" * 20,
    "cannot be unpacked": lambda: zipped({"a.csv": b"a"})[:-9],
    "one CSV file, not 2": lambda: zipped({"a.csv": b"a", "b.csv": b"b"}),
    "with deflate": lambda: zipped({"a.csv": b"a"}, zipfile.ZIP_BZIP2),
}


@pytest.mark.parametrize("end", ["\n", "\r\n", "\r"])
@pytest.mark.parametrize("encoding", ["utf-8", "utf-16-le", "utf-16-be", "utf-32-le", "utf-32-be"])
async def test_a_byte_order_mark_gives_the_encoding(folder, encoding, end):
    content = f"\ufeffa,b{end}Zoë,奈良{end}".encode(encoding)
    assert await parsed(folder, content) == [["a", "b"], ["Zoë", "奈良"]]


@pytest.mark.parametrize("cause", MALFORMED)
async def test_a_malformed_file_is_refused_with_its_cause(folder, cause):
    with pytest.raises(Unreadable, match=cause):
        await parsed(folder, MALFORMED[cause]())


@pytest.mark.parametrize("pack", [gzip.compress, lambda it: zipped({"a.csv": it})])
async def test_a_decompression_bomb_is_refused_before_it_is_parsed(folder, pack):
    line = b"x" * 99 + b"\n"
    assert len(await parsed(folder, pack(line * 10_000))) == 10_000
    (folder / "a.csv").write_bytes(pack(line * (ANY_RATIO_BYTES // 90)))
    chunks = CsvFiles(ImportConfig(folder=str(folder)), None).read("file:///a.csv", LISTS)
    assert (await anext(chunks)).rows == []
    with pytest.raises(Unreadable, match="more than 200 times"):
        await anext(chunks)


async def test_a_file_that_changes_while_it_is_read_is_refused(folder):
    (folder / "a.csv").write_text("a\n" * 3_000)
    chunks = CsvFiles(ImportConfig(folder=str(folder)), None).read("file:///a.csv", LISTS)
    await anext(chunks)
    (folder / "a.csv").write_text("b\n")
    with pytest.raises(Unreadable, match="changed while it was read"):
        _ = [chunk async for chunk in chunks]


async def test_open_files_are_bounded(folder, monkeypatch):
    monkeypatch.setattr(files, "OPEN_FILES_MAX", 2)
    (folder / "a.csv").write_text("a\n")
    sources = CsvFiles(ImportConfig(folder=str(folder)), None)
    for _ in range(2):
        async with AsyncExitStack() as stack:
            for _ in range(2):
                chunks = aclosing(sources.read("file:///a.csv", LISTS))
                await anext(await stack.enter_async_context(chunks))
            with pytest.raises(Overloaded):
                await anext(sources.read("file:///a.csv", LISTS))


@pytest.mark.parametrize(
    "url",
    [
        "file:///d/a%20b.csv",
        "file:d/a b.csv",
        "FILE://localhost//d/./a b.csv",
        "file:///link/a b.csv",
        "https://mirror.invalid/data/d/a%20b.csv?raw=1",
    ],
)
async def test_a_file_inside_the_folder_is_read(folder, url):
    (folder / "d").mkdir()
    (folder / "d" / "a b.csv").write_text("a\n")
    (folder / "link").symlink_to(folder / "d")
    (alias := folder.with_name("alias")).symlink_to(folder)
    assert await read(alias, url, mirrors=("https://mirror.invalid/data",)) == [["a"]]


@pytest.mark.parametrize(
    ("url", "cause"),
    [
        ("file:///../import2/a.csv", "outside"),
        ("file:///%2e%2e%2Fimport2/a.csv", "outside"),
        ("file:///%252e%252e/import2/a.csv", "no such file"),
        ("file:///{outside}/a.csv", "no such file"),
        ("file:///file-link", "outside"),
        ("file:///folder-link/a.csv", "outside"),
        ("file:///folder-link/missing.csv", "outside"),
        ("file:///loop", "cannot be opened"),
        ("file:///a%00.csv", "outside"),
        ("file:///pipe", "not a regular file"),
        ("file:///", "not a regular file"),
        ("file://a.csv", "three slashes"),
        ("a.csv", "must begin with"),
        ("ftp://mirror.invalid/data/a.csv", "must begin with"),
        ("https://mirror.invalid/data/../import2/a.csv", "outside"),
        ("https://mirror.invalid/database/a.csv", "--import-hosts"),
    ],
)
async def test_nothing_outside_the_folder_is_read(folder, url, cause):
    (outside := folder.with_name("import2")).mkdir()
    (outside / "a.csv").write_text("private\n")
    (folder / "file-link").symlink_to(outside / "a.csv")
    (folder / "folder-link").symlink_to(outside)
    (folder / "loop").symlink_to("loop")
    os.mkfifo(folder / "pipe")
    with pytest.raises(Unreadable, match=cause):
        await read(folder, url.format(outside=outside), mirrors=("https://mirror.invalid/data",))


async def test_a_link_that_appears_after_the_check_is_not_followed(folder, monkeypatch):
    (folder.parent / "a.csv").write_text("private\n")
    (folder / "d").symlink_to(folder.parent)
    monkeypatch.setattr(os.path, "realpath", str)
    with pytest.raises(Unreadable, match="cannot be opened"):
        await read(folder, "file:///d/a.csv")


def test_hosts_and_ports_must_match_exactly():
    config = ImportConfig(hosts=("A.invalid", "b.invalid:8000"))
    source = locate("https://a.INVALID:443/é x?q=%20", config)
    assert source.request[:4] == ("https", "a.invalid", 443, "/%C3%A9%20x?q=%20")
    assert redirected(source, "//b.invalid:8000", config).request.port == 8000
    for url in ("a.invalid:8000", "b.invalid", "x.a.invalid", "a.invalid@c.invalid"):
        with pytest.raises(Unreadable, match="--import-hosts"):
            locate(f"http://{url}/", config)
    with pytest.raises(Unreadable, match="only to https"):
        redirected(source, "http://a.invalid/", config)


@pytest.mark.parametrize(
    ("url", "name"),
    [
        ("https://me:se@cret@a.invalid:1/p@1/a.csv?key=secret", "https://a.invalid:1/p@1/a.csv"),
        ("https://me:se/cret@a.invalid/a.csv", "https://…"),
        ("me:secret@a.invalid/a.csv", "a.invalid/a.csv"),
        ("file:///a@b\n.csv", "file:///a@b?.csv"),
    ],
)
def test_the_name_of_a_url_has_no_secrets(url, name):
    assert name_of(url) == name
