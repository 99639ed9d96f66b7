"""Tests of imports that follow the types of the graph or of their start, against a real server."""

import pytest

from kotoba_server.importer.planning.surveys import NUMERIC, Survey
from kotoba_server.importer.resume import settled_types
from tests.app.cli.import_sessions import FILES, interrupted, write

pytestmark = [pytest.mark.process, pytest.mark.slow]


AGES = "id,age\n1,34\n2,9\n3,101\n"
PLAIN = "--nodes Person=ages.csv"


def ages(s):
    return s.db.cypher("MATCH (n:Person) RETURN n.id, n.age ORDER BY toString(n.id)").rows


def test_a_property_that_is_stored_as_text_stays_text(new):
    new.db.cypher("CREATE (:Person {id: '1', age: '33'}), (:Other {size: '1'})")
    write(ages="id,age,size\n1,34,5\n2,9,6\n")
    assert new.load(f"{PLAIN} --update --node-key Person=id") == 0
    assert new.rows("MATCH (n:Person) RETURN n.id, n.age, n.size") == [
        ("1", "34", 5),
        ("2", "9", 6),
    ]
    assert "importing id, age as text, because the graph has that type" in new.said
    assert new.load(f"{PLAIN} --update --infer-types --id-type string") == 0
    assert new.rows("MATCH (n:Person) RETURN n.id, n.age") == [("1", 34), ("2", 9)]


def test_an_odd_value_leaves_the_numbers_of_a_stored_property_numbers(s):
    write(ages=AGES)
    assert s.load(PLAIN) == 0
    write(ages=AGES + "4,50\nA5,unknown\n")
    assert s.load(PLAIN) == 0
    assert list(map(tuple, ages(s)))[2:] == [(3, 101), (4, 50), ("A5", "unknown")]
    assert "stayed text" not in s.said


@pytest.mark.parametrize("key", ["7", "'7'"])
def test_edges_and_missing_nodes_follow_the_type_of_stored_keys(new, key):
    new.db.cypher(f"CREATE (:Person {{id: {key}}})")
    write(links=":START_ID(Person),:END_ID(Person)\n7,7\n", more="source,target\n7,8\n")
    assert new.load("--update --node-key Person=id --edges A=links.csv") == 0
    missing = "--create-missing-nodes --missing-label Person"
    assert new.load(f"--update --edges B=more.csv {missing}") == 0
    kind = int if key == "7" else str
    assert new.edges() == [(kind(7), "A", kind(7)), (kind(7), "B", kind(8))]
    assert new.counts() == (2, 2)


@pytest.mark.parametrize(
    ("label", "ends", "option", "stored", "created"),
    [
        ("Size", "1.5,2.5", "", 1.5, 2.5),
        ("Weight", "1.5,2.5", "--infer-types", 1.5, 2.5),
        ("Price", '"1,500","2,5"', "--decimal ,", 1.5, 2.5),
        ("Seat", '"2,000",A1', "", 2000, "A1"),
        ("Flag", "true,false", "", True, False),
    ],
)
def test_an_end_is_read_like_the_keys_of_the_graph(s, label, ends, option, stored, created):
    s.db.cypher(f"CREATE (:{label} {{id: $id}})", {"id": stored})
    write(first=f":START_ID({label}),:END_ID({label})\n{ends}\n", again=f"from,to\n{ends}\n")
    options = f"--update --node-key {label}=id {option}"
    assert (
        s.load(f"{options} --edges A=again.csv --create-missing-nodes --missing-label {label}") == 0
    )
    assert s.load(f"{options} --edges B=first.csv") == 0
    assert repr(s.edges()) == repr([(stored, "A", created), (stored, "B", created)])
    assert s.counts() == (2, 2)


def test_whole_floats_as_ends_find_the_float_keys_of_the_graph(s):
    s.db.cypher("CREATE (:Depth {id: 1.0}), (:Depth {id: 2.5})")
    write(links="source,target\n1.0,2.5\n")
    missing = "--create-missing-nodes --missing-label Depth"
    assert s.load(f"--update --node-key Depth=id --edges L=links.csv {missing}") == 0
    assert (s.counts(), s.edges()) == ((2, 1), [(1.0, "L", 2.5)])


@pytest.mark.parametrize(
    ("nodes", "ends", "ids"),
    [
        ("id:ID{id-type:int}\n1", '1,2000\n1,"2,000"', [1, 2000]),
        ("id:ID{id-type:int}\n1", '"2,000",1\n1,2000', [1, 2000]),
        ("id:ID{id-type:int}\n1\n2000", '1,1\n1,"2,000"', [1, 2000]),
        ("id:ID{id-type:float}\n1.0\n2.5", "1.0,2.5\n1,2.5", [1.0, 2.5]),
    ],
    ids=["one end", "both ends", "plain in the nodes", "float in the nodes"],
)
def test_a_second_spelling_of_a_key_creates_no_node(s, nodes, ends, ids):
    write(sizes=f"{nodes}\n", links=f"source,target\n{ends}\n")
    options = "--nodes P=sizes.csv --edges L=links.csv --create-missing-nodes --missing-label P"
    for _ in range(2):
        assert (s.load(options), s.counts()) == (3, (2, 1))
        assert "another spelling" in s.said
    assert s.rows("MATCH (n:P) RETURN n.id") == [(one,) for one in ids]


def test_an_end_that_may_be_either_of_two_numbers_creates_no_node(s):
    write(sizes="id:float\n1.5\n", links='source,target\n1.5,2.5\n1.5,"7,000"\n')
    options = "--nodes P=sizes.csv --edges L=links.csv --create-missing-nodes --missing-label P"
    assert (s.load(options), s.counts(), s.edges()) == (3, (2, 1), [(1.5, "L", 2.5)])
    assert "give --decimal" in s.said


def test_edges_find_the_numeric_keys_that_their_own_import_writes(new):
    write(people="badge,name\n1,Ada\n2,Ben\n", knows=":START_ID(Person),:END_ID(Person)\n1,2\n")
    assert new.load(f"{FILES} --update --node-key Person=badge") == 0
    assert new.rows("MATCH (a)-->(b) RETURN a.badge, b.badge") == [(1, 2)]


def test_a_foreign_key_is_read_as_it_is_written(s):
    write(parts="id,within\n1.50,\n2.50,1.50\n")
    assert s.load("--nodes P=parts.csv --map within=owner --foreign-key 'P.owner-[IN]->P'") == 0
    assert s.edges() == [("2.50", "IN", "1.50")]


@pytest.mark.parametrize("mode", ["", "--bulk"])
@pytest.mark.parametrize(("first", "kind"), [("", int), ("--no-infer-types", str)])
def test_a_resumed_import_keeps_its_types(new, monkeypatch, mode, first, kind):
    """``--no-infer-types`` leaves the state that 0.9.0 left."""
    write(ages="id,age\n1,\n2,\n3,101\n", rest="id,age\n4,5\n")
    options = f"{PLAIN} --nodes Person=rest.csv --chunk 1 --connections 1 {mode}"
    assert interrupted(new.load, f"{options} {first}", monkeypatch, after=1) == 1
    if not first:
        assert new.load(f"{options} --no-infer-types") == 2
    assert new.load(options) == 0
    assert [age for _, age in ages(new)] == [None, None, kind(101), kind(5)]


@pytest.mark.parametrize("mode", ["", "--bulk"])
def test_inferred_types_that_the_state_lacks_are_not_guessed_again(new, monkeypatch, mode):
    """0.9.0 recorded no types."""
    write(ages=AGES)
    options = f"{PLAIN} --infer-types --chunk 1 --connections 1 {mode}"
    with monkeypatch.context() as patch:
        patch.setattr(settled_types, "_types_of", lambda _: None)
        assert interrupted(new.load, options, patch, after=1) == 1
    assert new.load(options) == 2
    assert "Finish it with the kotoba command of that release" in new.said


def test_a_finished_import_whose_state_lacks_its_types_can_be_repeated(s, monkeypatch):
    write(ages=AGES)
    with monkeypatch.context() as patch:
        patch.setattr(settled_types, "_types_of", lambda _: None)
        assert s.load(f"{PLAIN} --infer-types") == 0
    assert s.load(f"{PLAIN} --infer-types") == 0
    assert list(map(tuple, ages(s))) == [(1, 34), (2, 9), (3, 101)]


def test_an_emptied_graph_gets_numbers_despite_an_earlier_import_of_text(s):
    write(ages=AGES)
    assert s.load(f"{PLAIN} --no-infer-types") == s.load(PLAIN) == 0
    assert s.rows("MATCH (n) RETURN max(n.age), count(*)") == [("9", 3)]
    s.db.cypher("MATCH (n) DELETE n")
    assert s.load(PLAIN) == 0
    assert s.rows("MATCH (n) RETURN max(n.age), count(*)") == [(101, 3)]


def test_an_update_gives_untyped_ids_the_type_of_the_graph(new):
    write(first="id,name\n1,Ada\n", more="id:ID,name\n8,Ben\n9,Cy\n")
    write(knows=":START_ID(H),:END_ID(H)\n1,8\n")
    assert new.load("--nodes H=first.csv") == 0
    assert new.load("--update --node-key H=id --nodes H=more.csv") == 0
    assert "because the graph has that type" in new.said
    assert new.load("--update --edges KNOWS=knows.csv") == 0
    assert new.rows("MATCH (n:H) RETURN n.id") == [(1,), (8,), (9,)]
    assert new.edges() == [(1, "KNOWS", 8)]


def test_an_untyped_key_under_a_typed_header_is_text_unless_the_graph_has_numbers(new):
    new.db.cypher("CREATE (:H {badge: 1})")
    write(new="badge,age:int,room\n8,30,5\n", both="badge,age:int,room\n1,40,6\n8,31,5\n")
    assert new.load("--update --node-key H=badge --nodes H=new.csv") == 0
    assert new.load("--update --nodes H=both.csv") == 0
    assert new.rows("MATCH (n:H) RETURN n.badge, n.age, n.room") == [(1, 40, "6"), (8, 31, "5")]
    assert new.load("--update --node-key G=badge --nodes G=new.csv --state other") == 0
    assert new.rows("MATCH (n:G) RETURN n.badge") == [("8",)]


@pytest.mark.parametrize(
    ("field", "option", "expected"),
    [
        ("id:ID", "", 8),
        ("id:ID{id-type:string}", "", "8"),
        ("id:ID", "--id-type string", "8"),
        ("id:ID", "--no-infer-types", "8"),
    ],
)
def test_an_id_follows_the_graph_unless_its_type_is_stated(s, field, option, expected):
    s.db.cypher("CREATE (:Person {id: 1})")
    write(more=f"{field},age,:LABEL\n8,30,Person\n")
    assert s.load(f"--nodes more.csv {option}") == 0
    assert s.rows("MATCH (n {age: '30'}) RETURN n.id") == [(expected,)]


def test_a_resumed_import_keeps_the_type_that_its_ids_took_from_the_graph(s, monkeypatch):
    s.db.cypher("CREATE (:Person {id: 0})")
    options = f"{FILES} --chunk 1 --connections 1"
    assert interrupted(s.load, options, monkeypatch, after=1) == 1
    assert (s.load(options), s.counts()) == (0, (4, 2))
    assert s.edges() == [(1, "KNOWS", 2), (2, "KNOWS", 3)]


def test_a_mapping_without_a_type_keeps_escaped_text(s):
    write(people="id:escaped,note:escaped,age:escaped\n1,'=2,30\n2,'-3,40\n")
    write(knows=":START_ID,:END_ID\n1,2\n")
    assert s.load(f"{FILES} --map id=id:ID --map note=remark --map age=age:int") == 0
    assert s.rows("MATCH (n) RETURN n.id, n.remark, n.age") == [("1", "=2", 30), ("2", "-3", 40)]
    assert s.edges() == [("1", "KNOWS", "2")]


def test_booleans_follow_the_type_that_is_stored(s):
    s.db.cypher("CREATE (:Person {text: 'true', flag: true})")
    write(ages="id,text,flag,fresh\n1,true,false,TRUE\n2,false,unknown,false\n")
    assert s.load(PLAIN) == 0
    found = s.rows("MATCH (n:Person) WHERE n.id > 0 RETURN n.id, n.text, n.flag, n.fresh")
    assert repr(found) == repr([(1, "true", False, True), (2, "false", "unknown", False)])


def test_an_import_that_began_with_booleans_as_text_keeps_them(s, monkeypatch):
    write(ages="id,active\n1,true\n2,false\n")
    with monkeypatch.context() as patch:
        patch.setattr(Survey, "is_open", property(lambda survey: survey.kinds <= NUMERIC))
        assert interrupted(s.load, PLAIN, patch, after=0) == 1
    assert s.load(PLAIN) == 0
    assert s.rows("MATCH (n:Person) RETURN n.id, n.active") == [(1, "true"), (2, "false")]


@pytest.mark.full
@pytest.mark.parametrize("year", ["2020", "2020.0", "true"])
def test_an_untyped_edge_key_follows_the_graph(s, year):
    write(ages=AGES, first=f"source,target,y\n1,2,{year}\n")
    assert s.load(f"{PLAIN} --edges K=first.csv") == 0
    start, end = s.rows("MATCH (a)-->(b) RETURN elementId(a), elementId(b)")[0]
    write(more=f":START_ID,:END_ID,y,z\n{start},{end},{year},q\n")
    assert s.load("--update --edge-key K=y --edges K=more.csv") == 0
    assert s.rows("MATCH ()-[e]->() RETURN toString(e.y), e.z") == [(year, "q")]


@pytest.mark.full
@pytest.mark.parametrize("first", ["", "--update --node-key P=code"])
def test_an_update_finds_a_key_whatever_stands_beside_it(new, first):
    """Without a key, the first import stores floats, integers and booleans."""
    pairs = {"P": ("1.0", "2.50"), "Q": ('"2,000"', '"1,234,000"'), "R": ("true", "false")}
    for label, (a, b) in pairs.items():
        write(**{label: f"code,v\n{a},a\n{b},b\n"}, more=f"code,v\nX,x\n{a},c\n")
        write(links=f":START_ID({label}),:END_ID({label})\n{a},{b}\n")
        assert new.load(f"--nodes {label}={label}.csv {first.replace('P', label)}") == 0
        assert new.load(f"--update --node-key {label}=code --nodes {label}=more.csv") == 0
        assert new.load("--update --edges K=links.csv") == 0
        assert new.rows(f"MATCH (n:{label}) RETURN n.v") == [("b",), ("c",), ("x",)]
        assert new.rows(f"MATCH (a:{label})-->(b) RETURN a.v, b.v") == [("c", "b")]


@pytest.mark.full
def test_the_key_of_a_unique_index_needs_plain_integers(new):
    for label in "PQ":
        new.db.cypher(f"CREATE CONSTRAINT FOR (n:{label}) REQUIRE n.code IS UNIQUE")
    write(marks="code,v\n1,a\nNA,b\n-,c\n", plain="code,v\n1,a\n")
    assert new.load("--update --nodes P=marks.csv --nodes Q=plain.csv") == 0
    assert "importing code as text, because only plain integers" in new.said
    write(sections="code,v\n1.1,b\n1.10,c\n1.2,d\n")
    for _ in range(2):
        assert new.load("--update --nodes Q=sections.csv --nodes Q=plain.csv") == 0
    assert new.rows("MATCH (n:P) RETURN n.code") == [("-",), ("1",), ("NA",)]
    found = new.rows("MATCH (n:Q) RETURN n.v, n.code")
    assert found == [("a", 1), ("b", "1.1"), ("c", "1.10"), ("d", "1.2")]
