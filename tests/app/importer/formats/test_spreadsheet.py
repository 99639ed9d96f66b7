"""Tests of the workbook reader."""

import struct
import zipfile
from contextlib import closing

import pytest

from kotoba_server.importer.formats.sheets import scan as sheet_scan
from kotoba_server.importer.options import ImportOptions
from kotoba_server.importer.planning.inputs import sources_of
from kotoba_server.importer.reading import Reading
from tests.app.importer.formats.reading import graph, properties, read, refusal, tagged

DATE, TIME, DURATION, DAY, KANJI_DAY = 1, 2, 3, 4, 5
FORMATS = (0, 22, 21, 46, 164, 31)
DAY_CODE = r"[$-409]d\ mmmm\ yyyy;@"
STYLES = "".join(f'<xf numFmtId="{number}"/>' for number in FORMATS)
CODES = f'<numFmts><numFmt numFmtId="164" formatCode="{DAY_CODE}"/></numFmts>'


def cell(value):
    if isinstance(value, tuple):
        return f'<c s="{value[0]}"><v>{value[1]}</v></c>'
    if isinstance(value, bool):
        return f'<c t="b"><v>{value:d}</v></c>'
    if not isinstance(value, str):
        return "<c/>" if value is None else f"<c><v>{value}</v></c>"
    if value.startswith("#"):
        return f'<c t="e"><v>{value}</v></c>'
    return value if value.startswith("<") else f'<c t="inlineStr"><is><t>{value}</t></is></c>'


def zipped(path, members):
    with zipfile.ZipFile(path, "w", zipfile.ZIP_DEFLATED) as archive:
        for name, content in members.items():
            archive.writestr(name, content)
    return path


@pytest.fixture
def xlsx(tmp_path):
    def save(*, name="book.xlsx", after="", shared="", is_1904=False, **sheets):
        related = '<Relationship Id="{}" Type="{}" Target="{}"/>'.format
        schema = "http://schemas.openxmlformats.org/officeDocument/2006/relationships"
        root = related("r", f"{schema}/officeDocument", "xl/workbook.xml")
        links = "".join(related(n, f"{schema}/worksheet", f"worksheets/{n}.xml") for n in sheets)
        states = {n: "hidden" if n == "Hidden" else "visible" for n in sheets}
        listed = "".join(f'<sheet name="{n}" state="{states[n]}" r:id="{n}"/>' for n in sheets)
        book = f'<workbookPr date1904="{is_1904:d}"/><sheets>{listed}</sheets>'
        members = {
            "_rels/.rels": f"<Relationships>{root}</Relationships>",
            "xl/workbook.xml": f'<workbook xmlns:r="{schema}">{book}</workbook>',
            "xl/_rels/workbook.xml.rels": f"<Relationships>{links}</Relationships>",
            "xl/styles.xml": f"<styleSheet>{CODES}<cellXfs>{STYLES}</cellXfs></styleSheet>",
            "xl/sharedStrings.xml": f"<sst><si><t>{shared}</t></si></sst>",
        }
        for sheet, rows in sheets.items():
            data = "".join(f"<row>{''.join(map(cell, row))}</row>" for row in rows)
            content = f"<worksheet><sheetData>{data}</sheetData>{after}</worksheet>"
            members[f"xl/worksheets/{sheet}.xml"] = content
        return zipped(tmp_path / name, members)

    return save


def test_each_column_has_one_type_of_number_and_date(xlsx):
    rows = [
        ["n", "x", "ok", "code", "day", "at", "time", "took"],
        [1, 2, True, "007", (DATE, 45352), (DATE, 45352), (TIME, 0.5), (DURATION, 1.5)],
        [None, 2.5, None, None, None, (DATE, 45352.5)],
    ]
    first = {"n": 1, "x": 2.0, "ok": True, "code": "007", "day": tagged("date", "2024-03-01")}
    first["at"] = tagged("localdatetime", "2024-03-01T00:00")
    first |= {"time": tagged("localtime", "12:00"), "took": tagged("duration", "PT36H")}
    second = {"x": 2.5, "at": tagged("localdatetime", "2024-03-01T12:00")}
    assert repr(properties(xlsx(name="misnamed.csv", A=rows))) == repr([first, second])


@pytest.mark.parametrize(
    "rows",
    [
        [["Staff"], ["no", "name"], [1, "Ada"], [2, "Ben"]],
        [
            [],
            [None, "Staff"],
            [],
            [None, "no", None, "name"],
            [None, 1, None, "Ada"],
            [" "],
            [None, 2, None, "Ben"],
        ],
        [[None, "no", "name"], [0, 1, "Ada"], [1, 2, "Ben"]],
    ],
)
def test_titles_blanks_and_an_index_are_skipped(xlsx, rows):
    found = read(xlsx(A=rows), columns=["no=no:ID"])
    assert [(row.key[1], row.properties) for row in found] == [
        ("1", {"no": 1, "name": "Ada"}),
        ("2", {"no": 2, "name": "Ben"}),
    ]
    assert found[-1].line == len(rows)


def test_a_row_of_group_names_is_not_the_header(xlsx):
    path = xlsx(A=[["Person", None, "Figures"], ["first", "last", "born"], ["Ada", "L", 1985]])
    assert properties(path, columns=["#3=born:string"]) == [
        {"first": "Ada", "last": "L", "born": "1985"}
    ]


def test_rows_of_units_and_totals_are_listed(xlsx):
    path = xlsx(A=[["item", "mass"], [None, "kg"], ["salt", 2], ["Total", 2]])
    units, row, totals = properties(path)
    assert ("units" in units, row, "totals" in totals) == (True, {"item": "salt", "mass": 2}, True)
    (source,) = sources_of(ImportOptions(nodes=[str(path)], edges=[]))
    with closing(Reading(source)) as reading:  # They move no chunk.
        chunks = [[row.line for rows in one for row in rows] for one in reading.chunks(1, 99)]
    assert chunks == [[2, 3], [4]]
    kept = {"skip_lines": 0, "skip_footer": 0}
    (source,) = sources_of(ImportOptions(nodes=[str(path)], edges=[], **kept))
    assert "column 'mass' mixes text" in " ".join(source.notes)
    assert len(properties(path, **kept)) == 3


def test_unclear_totals_are_refused_and_subtotals_fail(xlsx):
    path = xlsx(A=[["a", "b", "n"], ["Sum", None, 0], ["x", "y", 2], ["Total", None, 9]])
    assert "--skip-footer 1" in refusal(path)
    failed, row = properties(path, skip_footer=1)
    assert ("totals" in failed, row) == (True, {"a": "x", "b": "y", "n": 2})


def test_dates_in_text_cells_are_pointed_out(xlsx):
    path = xlsx(A=[["zip", "born"], ["01234", "14.03.1985"], [None, "-"]])
    (source,) = sources_of(ImportOptions(nodes=[str(path)], edges=[]))
    assert source.hints == ("born is stored as text; --map 'born=born:date' converts it",)
    found = properties(path, columns=["born=born:date"])
    assert found == [{"zip": "01234", "born": tagged("date", "1985-03-14")}, {}]


def test_a_missing_header_must_be_given(xlsx):
    path = xlsx(A=[["Ada", 1985]])
    assert "--node-header" in refusal(path)
    assert properties(path, node_header="name,born:string") == [{"name": "Ada", "born": "1985"}]


def test_a_column_without_a_header_is_kept(xlsx):
    assert properties(xlsx(A=[["a", "b"], [1, 2, 3]])) == [{"a": 1, "b": 2, "columnC": 3}]


def test_an_error_cell_fails_its_row(xlsx):
    path = xlsx(A=[["a", "b"], [1, "#N/A"], [2, "#DIV/0!"], [None, "<c><f>1+1</f><v/></c>"]])
    missing, error, formula = properties(path)
    assert (missing, error) == ({"a": 1}, "b: #DIV/0!")
    assert "no stored result" in formula
    assert properties(path, columns=["b=:IGNORE"])[1] == {"a": 2}


def test_a_merged_cell_belongs_to_each_of_its_rows(xlsx):
    merged = '<mergeCells><mergeCell ref="A2:A3"/></mergeCells>'
    path = xlsx(A=[["team", "n"], ["red", 1], [None, 2], [None, 3]], after=merged)
    assert [row.get("team") for row in properties(path)] == ["red", "red", None]


def test_one_of_several_sheets_must_be_chosen(xlsx):
    path = xlsx(Empty=[], People=[[":ID"], [1]], Knows=[[":START_ID", ":END_ID"], [1, "1"]])
    assert "the sheets 'People', 'Knows'; choose one with --sheet" in refusal(path)
    assert "no sheet 'Pets'" in refusal(path, sheet="Pets")
    assert graph(path, f"R={path}#Knows", sheet="people") == [("1", [], {}), ("1", "R", "1", {})]
    assert properties(xlsx(Hidden=[["x"], [0]], A=[["a"], [1]])) == [{"a": 1}]


def test_a_workbook_that_unpacks_to_something_huge_is_refused(xlsx, monkeypatch):
    far = xlsx(A=[["a"], ['<c r="XFD1048576"><v>1</v></c>']])
    assert "reaches to XFD1048576 but is almost empty" in refusal(far)
    monkeypatch.setattr(sheet_scan, "_TEXT_MAX", 50_000)
    copies = xlsx(name="copies.xlsx", A=[['<c t="s"><v>0</v></c>']] * 100, shared="x" * 1_000)
    assert "too large to load" in refusal(copies)
    monkeypatch.setattr(sheet_scan, "ANY_RATIO_BYTES", 0)
    assert "times its size" in refusal(xlsx(name="bomb.xlsx", A=[], shared="x" * 1_000_000))


def test_a_truncated_workbook_is_refused(xlsx):
    path = xlsx(A=[["a"], [1]])
    path.write_bytes(path.read_bytes()[:-100])
    assert "not a complete, valid workbook" in refusal(path)


def test_text_with_the_suffix_of_a_workbook_is_csv(tmp_path):
    (tmp_path / "a.xls").write_text("a,b\n1,2\n")
    assert properties(tmp_path / "a.xls") == [{"a": 1, "b": 2}]


def record(kind, layout="", *values):
    return struct.pack(f"<HH{layout}", kind, struct.calcsize(f"<{layout}"), *values)


def xls(path, cells, *, is_1904=False, padding=0):
    """Write a compound file with one sheet, whose header is ``x``. ``cells`` are BIFF records."""
    head = record(0x809, "HH12x", 0x600, 5) + record(0x22, "H", is_1904)
    head += record(0x41E, f"HHx{len(DAY_CODE)}s", 164, len(DAY_CODE), DAY_CODE.encode())
    head += b"".join(record(0xE0, "2xH16x", number) for number in FORMATS)
    head += record(0x85, "I2xBxc", len(head) + 17, 1, b"A") + record(0x0A)
    sheet = record(0x809, "HH12x", 0x600, 16) + record(0x204, "6xHxc", 1, b"x") + b"".join(cells)
    stream = (head + sheet + record(0x0A)).ljust(padding, b"\0")
    end, count = 0xFFFF_FFFE, -(-len(stream) // 512)

    def table(*numbers):
        return struct.pack(f"<{len(numbers)}I", *numbers).ljust(512, b"\xff")

    def entry(name, kind, child, first, size):
        text = name.encode("utf-16-le")
        return struct.pack("<64sHBxiii36xIQ", text, len(text) + 2, kind, -1, -1, child, first, size)

    is_small = len(stream) < 4096  # Then it is in sectors of 64 bytes, inside the root's stream.
    entries = entry("Root Entry", 5, 1, 3 if is_small else end, 512 * count * is_small)
    entries += entry("Workbook", 2, -1, 0 if is_small else 3, len(stream))
    header = bytes.fromhex("d0cf11e0a1b11ae1") + struct.pack(
        "<16x5H10x8I", 0x3E, 3, 0xFFFE, 9, 6, 1, 1, 0, 4096, 2, 1, end, 0
    )
    sectors = [
        header + table(0)[:436],
        table(end - 1, end, end, *range(4, 3 + count), end),
        entries.ljust(512, b"\0"),
        table(*range(1, -(-len(stream) // 64)), end),
        stream.ljust(512 * count, b"\0"),
    ]
    path.write_bytes(b"".join(sectors))
    return path


@pytest.mark.parametrize(
    ("is_1904", "style", "serial", "expected"),
    [
        (False, DAY, -40346, tagged("date", "1789-07-13")),
        (False, DATE, -1.25, tagged("localdatetime", "1899-12-28T18:00")),
        (False, DAY, 1, tagged("date", "1900-01-01")),
        (False, DAY, 59, tagged("date", "1900-02-28")),
        (False, DAY, 61, tagged("date", "1900-03-01")),
        (False, KANJI_DAY, 45352, tagged("date", "2024-03-01")),
        (False, TIME, 0, tagged("localtime", "00:00")),
        (True, DAY, 0, tagged("date", "1904-01-01")),
        (True, DAY, -1, tagged("date", "1903-12-31")),
        (True, DAY, 60, tagged("date", "1904-03-01")),
        (False, DAY, 0, "0 January 1900 is not a date"),
        (False, DAY, 60, "29 February 1900 exists only in Excel"),
        (False, DAY, -700_000, "day -700000 is not in the years 1 to 9999"),
        (True, TIME, -0.25, "the time is negative; format it as a duration, [h]:mm"),
    ],
)
def test_dates_around_the_epochs(xlsx, tmp_path, is_1904, style, serial, expected):
    rows = [f"x: {expected}" if isinstance(expected, str) else {"x": expected}]
    assert properties(xlsx(A=[["x"], [(style, serial)]], is_1904=is_1904)) == rows
    cells = [record(0x203, "3Hd", 1, 0, style, serial)]
    cells += [record(0x27E, "3Hi", 2, 0, style, int(100 * serial) << 2 | 3)]
    assert properties(xls(tmp_path / "a.xls", cells, is_1904=is_1904)) == 2 * rows


@pytest.mark.parametrize("padding", [0, 5_000])
def test_an_error_cell_of_xls_fails_its_row(tmp_path, padding):
    cells = [
        record(0x205, "3HBB", 1, 0, 0, 1, 0),
        record(0x205, "3HBB", 2, 0, 0, 0x07, 1),
        record(0x205, "3HBB", 3, 0, 0, 0x2A, 1),
        record(0x06, "3HBxB3xH6xH2B", 4, 0, 0, 2, 0x17, 0xFFFF, 2, 0x1C, 0x17),
    ]
    path = xls(tmp_path / "a.xls", cells, padding=padding)
    assert properties(path) == [{"x": True}, "x: #DIV/0!", "x: #REF!"]


def test_a_duration_out_of_range_is_refused(xlsx):
    assert "row 2 has a date or duration out of range" in refusal(
        xlsx(A=[["x"], [(DURATION, 1e12)]])
    )


def ods(path, gap):
    text = '<table:table-cell office:value-type="string" {}><text:p>{}</text:p></table:table-cell>'
    rows = [
        text.format("", "n"),
        '<table:table-cell office:value-type="float" office:value="7"/>',
        '<table:table-cell office:value-type="date" office:date-value="1789-07-14"/>',
        text.format('office:string-value="" calcext:value-type="error"', "#REF!"),
    ]
    head, *rest = (f"<table:table-row>{row}</table:table-row>" for row in rows)
    blank = f'<table:table-row table:number-rows-repeated="{gap}"></table:table-row>'
    table = f'<table:table table:name="A">{head}{blank}{"".join(rest)}</table:table>'
    members = {"mimetype": "application/vnd.oasis.opendocument.spreadsheet"}
    return zipped(
        path, members | {"META-INF/manifest.xml": "<a/>", "content.xml": f"<a>{table}</a>"}
    )


def test_an_opendocument_sheet_is_read(tmp_path):
    old = {"n": tagged("date", "1789-07-14")}
    assert properties(ods(tmp_path / "a.ods", gap=2)) == [{"n": 7}, old, "n: #REF!"]
    assert "almost empty" in refusal(ods(tmp_path / "b.ods", gap=10**9))
