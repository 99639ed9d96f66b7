"""Tests of the workbook reader."""

from __future__ import annotations

import zipfile

import pytest

from kotoba_server.cli.bulk_io.formats import sheet_scan
from kotoba_server.cli.bulk_io.options import ImportOptions
from kotoba_server.cli.bulk_io.planning.inputs import sources_of
from tests.app.bulk_io.formats.reading import graph, properties, read, refusal, tagged

DATE, TIME, DURATION = 1, 2, 3
STYLES = "".join(f'<xf numFmtId="{number}"/>' for number in (0, 22, 21, 46))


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
    def save(*, name="book.xlsx", after="", shared="", **sheets):
        related = '<Relationship Id="{}" Type="{}" Target="{}"/>'.format
        schema = "http://schemas.openxmlformats.org/officeDocument/2006/relationships"
        root = related("r", f"{schema}/officeDocument", "xl/workbook.xml")
        links = "".join(related(n, f"{schema}/worksheet", f"worksheets/{n}.xml") for n in sheets)
        states = {n: "hidden" if n == "Hidden" else "visible" for n in sheets}
        listed = "".join(f'<sheet name="{n}" state="{states[n]}" r:id="{n}"/>' for n in sheets)
        members = {
            "_rels/.rels": f"<Relationships>{root}</Relationships>",
            "xl/workbook.xml": f'<workbook xmlns:r="{schema}"><sheets>{listed}</sheets></workbook>',
            "xl/_rels/workbook.xml.rels": f"<Relationships>{links}</Relationships>",
            "xl/styles.xml": f"<styleSheet><cellXfs>{STYLES}</cellXfs></styleSheet>",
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


def test_rows_of_units_and_totals_are_skipped(xlsx):
    path = xlsx(A=[["item", "mass"], [None, "kg"], ["salt", 2], ["Total", 2]])
    (source,) = sources_of(ImportOptions(nodes=[str(path)], edges=[]))
    assert "units in row 2" in " ".join(source.notes)
    assert "totals in row 4" in " ".join(source.notes)
    assert properties(path) == [{"item": "salt", "mass": 2}]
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
    path = xlsx(A=[["zip", "born"], [None, "-"], ["01234", "14.03.1985"]])
    (source,) = sources_of(ImportOptions(nodes=[str(path)], edges=[]))
    assert source.hints == ("born is stored as text; --map 'born=born:date' converts it",)
    found = properties(path, columns=["born=born:date"])
    assert found == [{"zip": "01234", "born": tagged("date", "1985-03-14")}]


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
    assert properties(tmp_path / "a.xls") == [{"a": "1", "b": "2"}]


def ods(path, gap):
    text = '<table:table-cell office:value-type="string" {}><text:p>{}</text:p></table:table-cell>'
    rows = [
        text.format("", "n"),
        '<table:table-cell office:value-type="float" office:value="7"/>',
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
    assert properties(ods(tmp_path / "a.ods", gap=2)) == [{"n": 7}, "n: #REF!"]
    assert "almost empty" in refusal(ods(tmp_path / "b.ods", gap=10**9))
