"""Tests the notebook tables and the ``repr`` of results, in the client and in the embedding API."""

from xml.etree.ElementTree import fromstring

import msgspec

from cluster_core import ClusterConfig, FindNodes, Traverse
from kotoba_client import Path, RowList, Temporal, TraversedNode
from tests.clients.python.test_conversions import ANN, BARE, BOB, KNOWS, table
from tests.cluster_core.single_node import single_node

MARKUP = '</td><script>alert("&")</script>'


def shown(result):
    """Return the texts of the cells by row, and the summary. The markup must be well-formed."""
    root = fromstring(result._repr_html_())
    tags = {element.tag for element in root.iter()}
    assert tags <= {"div", "table", "thead", "tbody", "tr", "th", "td", "p"}
    return [[cell.text for cell in row] for row in root.iter("tr")], root.findtext("p")


def test_values_are_shown_in_cypher_notation():
    values = {
        "text": "text",
        "null": None,
        "[1.5, true, 'a', {k: 0x00}]": [1.5, True, "a", {"k": b"\0"}],
        "2026-01-02": Temporal("date", "2026-01-02"),
        "()": BARE,
        "[:KNOWS {key: 1}]": KNOWS,
        "(:Person {name: 'Bob'})<-[:KNOWS {key: 1}]-(:Person {name: 'Ann', age: 31})": Path(
            [BOB, ANN], [KNOWS]
        ),
        "\\x1b[0m": "\x1b[0m",
    }
    assert shown(table(v=values.values())) == ([["v"], *([text] for text in values)], "8 rows")


def test_markup_in_names_and_values_stays_text():
    node = msgspec.structs.replace(ANN, labels=[MARKUP], properties={MARKUP: 1})
    rows, _ = shown(table(**{MARKUP: [MARKUP, node]}))
    assert rows == [[MARKUP], [MARKUP], [f"(:{MARKUP} {{{MARKUP}: 1}})"]]


def test_rows_columns_and_cells_are_bounded():
    result = table(**{f"c{i}": ["x" * 10_000] * 40 for i in range(35)})
    rows, summary = shown(result)
    assert (len(rows), len(rows[0]), rows[1][0]) == (26, 30, "x" * 197 + "...")
    assert summary == "first 25 of 40 rows, first 30 of 35 columns"
    assert len(repr(result)) < 400


def test_a_value_is_read_only_as_far_as_it_is_shown():
    endless = []
    result = table(v=[None])
    result.rows[0][0] = endless
    endless.append(endless)
    assert shown(result)[0][1] == ["[" * 197 + "..."]
    assert repr(result).endswith("[[[...>")


def test_repr_names_only_the_changes_that_happened():
    assert repr(table(n=[1, 2])) == "<Table of 2 rows: [{n: 1}, {n: 2}]>"
    assert repr(table(n=[])) == "<Table of 0 rows: columns 'n'>"
    statistics = msgspec.structs.replace(table().statistics, nodes_created=2, scanned=7)
    written = msgspec.structs.replace(table(), statistics=statistics)
    assert repr(written) == "<Table of 0 rows, nodes_created=2>"
    assert shown(written) == ([], "0 rows, nodes_created=2")


def test_a_row_list_has_a_column_for_each_property():
    rows, summary = shown(RowList([TraversedNode(node=BOB, depth=1, via=None)] * 30, TraversedNode))
    assert rows[:2] == [
        ["_cid", "_labels", "_depth", "_via", "name"],
        ["b", "['Person']", "1", "null", "Bob"],
    ]
    assert summary == "first 25 of 30 rows"
    assert shown(RowList()) == ([["_cid", "_labels"]], "0 rows")


async def test_results_of_the_embedding_api_look_the_same():
    async with single_node(ClusterConfig(partition_count=1)) as cluster:
        result = await cluster.execute_cypher(
            "CREATE p = (:A {t: $t})<-[:R]-(b:B) RETURN p, [b], date('2026-01-02') AS d",
            {"t": "<b>"},
        )
        found = await cluster.execute_query(FindNodes(labels=("B",)))
        reached = await cluster.execute_query(Traverse(start=(found.rows[0].digest,)))
    changes = "nodes_created=2, relationships_created=1, properties_set=1, labels_added=2"
    assert shown(result) == (
        [["p", "[b]", "d"], ["(:A {t: '<b>'})<-[:R]-(:B)", "[(:B)]", "2026-01-02"]],
        f"1 row, {changes}",
    )
    assert repr(result).startswith(f"<CypherResult of 1 row, {changes}: [{{p: (:A")
    assert shown(found) == ([["entity"], ["(:B)"]], "1 row")
    via = f"0x{reached.rows[0].via.hex()}"
    assert shown(reached)[0] == [["node", "depth", "via"], ["(:A {t: '<b>'})", "1", via]]
