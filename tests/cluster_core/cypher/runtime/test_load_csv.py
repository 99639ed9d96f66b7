"""Tests of the ``LOAD CSV`` clause and its functions, on files in a temporary folder."""

import pytest

from cluster_core.common.config import ClusterConfig, ImportConfig, LimitConfig
from cluster_core.cypher.errors import CypherError
from cluster_core.errors import Conflict, TooLarge
from tests.cluster_core.single_node import count, single_node
from tests.documents import ROOT, blocks_of

PETS = "LOAD CSV WITH HEADERS FROM 'file:///pets.csv' AS pet"


@pytest.fixture
async def cluster(tmp_path):
    (tmp_path / "pets.csv").write_text('name,kind\nRex,dog\n\n"Tom\nCat",\nBo,dog\n')
    config = ClusterConfig(
        partition_count=2,
        imports=ImportConfig(folder=str(tmp_path)),
        limits=LimitConfig(cypher_memory_bytes_max=2 << 20),
    )
    async with single_node(config) as node:
        yield node


async def rows(cluster, statement, **parameters):
    return (await cluster.execute_cypher(statement, parameters)).rows


async def test_the_functions_follow_the_row_of_the_latest_file(cluster, tmp_path):
    await rows(cluster, f"{PETS} CREATE (:Pet {{name: pet.name, line: linenumber()}})")
    expected = {
        f"{PETS} RETURN linenumber(), pet.kind": [[2, "dog"], [3, None], [4, "dog"]],
        f"{PETS} RETURN DISTINCT file()": [[str(tmp_path.resolve() / "pets.csv")]],
        f"{PETS} WITH pet.name AS n ORDER BY n LIMIT 2 RETURN linenumber()": [[4], [2]],
        f"{PETS} WITH * WHERE linenumber() > 2 RETURN sum(linenumber())": [[7]],
        f"{PETS} WITH count(*) AS n RETURN n, linenumber(), file()": [[3, None, None]],
        f"{PETS} MATCH (p:Pet {{line: linenumber()}}) RETURN collect(p.name = pet.name)": [
            [[True] * 3]
        ],
        f"{PETS} RETURN COUNT {{ (p:Pet WHERE p.line < linenumber()) }}": [[0], [1], [2]],
        f"{PETS} CALL () {{ {PETS} RETURN max(linenumber()) AS m }} RETURN m - linenumber()": [
            [2],
            [1],
            [0],
        ],
        f"{PETS} RETURN max(linenumber()) AS n UNION RETURN linenumber() AS n": [[4], [None]],
        f"{PETS} RETURN * LIMIT 1": [[{"name": "Rex", "kind": "dog"}]],
        f"RETURN EXISTS {{ {PETS} }}, linenumber(), file()": [[True, None, None]],
        "UNWIND ['pets', 'pets'] AS f LOAD CSV FROM 'file:///' + f + '.csv' AS r "
        "FIELDTERMINATOR '\\u002C' RETURN collect(linenumber())": [[[1, 2, 3, 4] * 2]],
    }
    assert {statement: await rows(cluster, statement) for statement in expected} == expected


async def test_an_invalid_clause_is_refused(cluster):
    for statement, cause in {
        PETS: "must end with RETURN",
        f"{PETS} FIELDTERMINATOR ';;' RETURN 1": "one character",
        f"{PETS} FIELDTERMINATOR '\"' RETURN 1": "no quote",
        f"{PETS} {PETS} RETURN 1": "already defined",
        f"{PETS} RETURN linenumber(1)": "takes 0 argument",
        f"FOREACH (i IN [1] | {PETS})": "only updating clauses",
        "LOAD CSV FROM 1 AS r RETURN r": "LOAD CSV",
        "LOAD CSV FROM null AS r RETURN r": "not null",
        "LOAD CSV FROM 'file:///no.csv' AS r RETURN r": "file:///no.csv: there is no such file",
    }.items():
        with pytest.raises(CypherError, match=cause):
            await rows(cluster, statement)


async def test_all_sources_are_off_by_default_and_explain_opens_none():
    async with single_node(ClusterConfig(partition_count=1)) as node:
        for url, setting in {"file:///a": "--import-dir", "http://a.invalid": "-hosts"}.items():
            with pytest.raises(CypherError, match=setting):
                await rows(node, "LOAD CSV FROM $url AS r RETURN r", url=url)
        assert await rows(node, f"EXPLAIN {PETS} RETURN pet") == []


async def test_a_file_larger_than_the_memory_limit_is_streamed(cluster, tmp_path):
    (tmp_path / "big.csv").write_text("".join(f"{n},{'x' * 2_000}\n" for n in range(3_000)))
    load = "LOAD CSV FROM 'file:///big.csv' AS r"
    with pytest.raises(TooLarge, match="cypher_memory_bytes_max"):
        await rows(cluster, f"{load} CREATE (:Row)")
    batches = "CALL (r) { WITH r WHERE r[0] ENDS WITH '00' CREATE () } IN TRANSACTIONS OF 200 ROWS"
    assert await rows(cluster, f"{load} {batches} RETURN max(linenumber())") == [[3_000]]
    assert await count(cluster, "nodes") == 29


async def test_a_malformed_row_fails_only_after_the_rows_before_it(cluster, tmp_path):
    (tmp_path / "bad.csv").write_text('1\n2\n3\n"4\n5\n')
    load = "LOAD CSV FROM 'file:///bad.csv' AS r"
    assert await rows(cluster, f"{load} RETURN r LIMIT 1") == [[["1"]]]
    with pytest.raises(CypherError, match=r"bad\.csv: line 4: .* never closed"):
        await rows(cluster, f"{load} CREATE ()")
    assert await count(cluster, "nodes") == 0
    with pytest.raises(CypherError, match="line 4") as raised:
        await rows(cluster, f"{load} CALL () {{ CREATE () }} IN TRANSACTIONS OF 2 ROWS")
    assert (raised.value.extra["committed"], await count(cluster, "nodes")) == (1, 2)


@pytest.mark.usefixtures("brief_locks")
async def test_a_transaction_is_not_replayed_with_other_content(cluster, tmp_path):
    await rows(cluster, "CREATE (:Owner)")
    transaction = cluster.begin_cypher()
    await transaction.run(f"{PETS} MATCH (o:Owner) SET o.pet = pet.name")
    (tmp_path / "pets.csv").write_text("name\nOther\n")
    await rows(cluster, "CREATE (:Owner)")
    with pytest.raises(Conflict):
        await transaction.commit()
    assert await rows(cluster, "MATCH (o:Owner) RETURN o.pet") == [[None], [None]]


async def test_the_documented_example_runs(cluster, tmp_path):
    (tmp_path / "towns.csv").write_text("name;population\nUlm;129000\n")
    (example,) = blocks_of(ROOT / "docs/use/load-csv.md", "cypher")
    await rows(cluster, example)
    assert await rows(cluster, "MATCH (t:Town) RETURN t.population, t.line") == [[129_000, 2]]
