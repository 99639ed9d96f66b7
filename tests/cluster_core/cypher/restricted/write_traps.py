"""Scenarios in which a restricted writer could lose, overwrite or learn hidden data.

Each gets a :class:`Office` whose clerk sees neither salaries of employees, nor audits.
"""

import asyncio
from contextlib import suppress
from functools import partial
from unittest.mock import patch

import pytest

from cluster_core.common.security.read_policy import ReadPolicy, ReadRule
from cluster_core.coordinator.statements.execution import write_sets
from cluster_core.coordinator.statements.execution.locking.precision import PrecisionLockBuilder
from cluster_core.coordinator.statements.execution.store import cache_access
from cluster_core.coordinator.statements.reads import restricted_reader
from cluster_core.coordinator.statements.writes.masked_buffer import MaskedBuffer
from cluster_core.cypher import engine
from cluster_core.cypher.errors import StillConnected
from cluster_core.errors import (
    AlreadyExists,
    Conflict,
    ConstraintViolated,
    Forbidden,
    IdempotencyKeyReused,
    RequestError,
)
from cluster_core.graph.requests.operations import CreateNode
from tests.cluster_core.cypher.restricted.pruned_copy import denying
from tests.cluster_core.cypher.restricted.pruned_writes import (
    MODES,
    forbidding,
    naming,
    session,
    writer_of,
)

POLICY = denying(
    ("read", "nodes", "Employee", "salary"),
    ("read", "nodes", None, "pin"),
    ("read", "edges", None, "pin"),
    ("traverse", "nodes", "Audit"),
    ("traverse", "edges", "SUSPECTS"),
)
SETUP = """CREATE (:Person:Employee {name: 'Ada', salary: 7001})-[:KNOWS {pin: 7002}]->
    (:Person {name: 'Bob', salary: 2}), (:Person:Audit {name: 'Eve'})"""
ADA, BOB, EVE = (
    f"MATCH ({name[0].lower()}:Person {{name: '{name}'}})" for name in ("Ada", "Bob", "Eve")
)
MAKE_HUB = f"{ADA} UNWIND range(1, 5) AS i CREATE (a)-[:OWNS]->(:Thing)"
TRAPS = {}
"""The modes of each scenario."""


def trap(modes=MODES):
    def register(scenario):
        TRAPS[scenario] = modes
        return scenario

    return register


class Office:
    def __init__(self, node, mode):
        self.node, self.mode, self.client = node, mode, writer_of(POLICY)

    def forbid(self, *denial):
        self.client = writer_of(POLICY, forbidding(denial))

    async def admin(self, *statements):
        return [await self.node.execute_cypher(text) for text in statements][-1].rows

    async def clerk(self, *statements):
        """Run one transaction, and return its last result."""
        async with session(self.node, self.mode, self.client) as run:
            return [await run(text) for text in statements][-1]

    async def refused(self, kind, *statements):
        with pytest.raises(kind) as caught:
            await self.clerk(*statements)
        return caught.value

    def begin(self):
        return self.node.begin_cypher(client=self.client, isolation=self.mode, timeout_ms=60_000)


def cheap_cache():
    costs = "CACHED_COST_MIN", "TRACKED_COST_MIN", "PREFIX_SAVING_MIN", "CHANGE_COST"
    return patch.multiple(cache_access, **dict.fromkeys(costs, 0))


# Hidden properties.


@trap()
async def updates_keep_hidden_properties_and_their_indexes(office):
    await office.admin("CREATE INDEX FOR (n:Boss) ON (n.salary)", "CALL db.awaitIndexes()")
    result = await office.clerk(
        f"{ADA}-[r]->() SET a = a {{.name, .salary}}, a:Boss, r = {{x: 1}} RETURN a, r"
    )
    records = [element.record for element in result.rows[0]]
    assert [record.properties for record in records] == [{"name": "Ada"}, {"x": 1}]
    assert all(record.version == record.digest for record in records)
    assert await office.admin("MATCH (:Boss {salary: 7001})-[r]->() RETURN r.pin") == [[7002]]


@trap()
async def saving_an_unchanged_list_of_integers_and_floats_needs_no_privilege(office):
    await office.node.execute_operation(CreateNode(("Box",), {"size": [2, 1.5]}))
    office.forbid("set_property", "nodes", None, "size")
    await office.clerk("MATCH (b:Box) SET b = {size: [2, 1.5], load: [1, 0.5]}")
    stored = await office.admin("MATCH (b:Box) RETURN b.size, b.load")
    assert repr(stored) == "[[[2, 1.5], [1.0, 0.5]]]"
    await office.refused(Forbidden, "MATCH (b:Box) SET b.size = [2.0, 1.5]")


@trap()
async def a_commit_as_operations_keeps_them_too(office):
    with patch.object(
        write_sets, "as_write_sets", lambda _, store: write_sets.as_operations(store)
    ):
        await office.clerk(f"{ADA} REMOVE a.pin")
        await office.clerk(f"{ADA}-[r]->() SET a = {{name: 'Ada', x: 1}} REMOVE r.pin")
        assert await office.admin(f"{ADA}-[r]->() RETURN a.salary, a.x, r.pin") == [[7001, 1, None]]
        await office.clerk(f"{ADA}-[r]->() DELETE r")
    assert await office.admin("MATCH ()-->() RETURN count(*)") == [[0]]


@trap()
async def a_large_statement_keeps_them_too(office):
    await office.admin(
        "UNWIND range(1, 600) AS i CREATE (:Employee:Temp {i: i, salary: [i], pin: i})"
    )
    with patch.object(restricted_reader, "ORIGINAL_VALUES_MAX", 100), cheap_cache():
        await office.clerk("MATCH (n:Temp) SET n = {j: n.i}", "MATCH (n:Temp) REMOVE n.pin")
    kept = "MATCH (n:Temp) WHERE properties(n) = {j: n.j, salary: [n.j]} RETURN count(n)"
    assert await office.admin(kept) == [[600]]


@trap(["auto-commit"])
async def batches_are_under_both_policies(office):
    office.forbid("set_property", "nodes", "Employee", "x")
    result = await office.clerk(
        """CALL apoc.periodic.iterate('MATCH (n) RETURN n', 'SET n = {name: n.name, y: 1}', {})""",
        """MATCH (n) CALL (n) { SET n.x = 1 } IN TRANSACTIONS OF 1 ROW ON ERROR CONTINUE
        REPORT STATUS AS status RETURN n.name, n.salary, status.committed ORDER BY n.name""",
    )
    assert result.rows == [["Ada", None, False], ["Bob", None, True]]
    stored = await office.admin("MATCH (n) RETURN n.salary, n.x, n.y ORDER BY n.name")
    assert stored == [[7001, None, 1], [None, 1, 1], [None, None, None]]


@trap()
async def a_guess_is_never_confirmed(office):
    for change in ("SET a.salary = 7001", "REMOVE a.pin", "REMOVE a.salary"):
        [[before]] = await office.admin(f"{ADA} RETURN a")
        result = await office.clerk(f"{ADA} {change}")
        assert result.operations.properties_set == result.effects.properties_set == 1
        [[after]] = await office.admin(f"{ADA} RETURN a")
        assert after.record.updated_at > before.record.updated_at
    assert after.properties == {"name": "Ada"}
    office.forbid("set_property", "nodes")
    await office.clerk(f"{ADA} SET a.name = 'Ada' REMOVE a.absent")
    await office.refused(Forbidden, f"{ADA} REMOVE a.pin")
    await office.refused(Forbidden, f"{ADA} REMOVE a:Employee REMOVE a.salary")


@trap()
async def nothing_is_computed_from_a_hidden_key(office):
    for change in (
        "SET a.salary = a.salary + 1",
        "SET a.x = 1, a.salary = coalesce(a.salary, 0) + 1",
        "WITH a, coalesce(a.salary, 0) AS old SET a.salary = old + 1",
        "WITH a AS b, coalesce(a.salary, 0) AS old SET b.salary = old + 1",
        "WHERE a.salary IS NULL SET a.salary = 0",
        "SET a += {name: a.name, salary: a.salary}",
        "SET a = {name: a.name, salary: coalesce(a['salary'], 0)}",
        "UNWIND ['salary'] AS key SET a[key] = coalesce(a[key], 0)",
        "FOREACH (raise IN [1] | SET a.salary = coalesce(a.salary, 0) + raise)",
        "CALL (a) { SET a.salary = coalesce(a.salary, 0) + 1 }",
        "MERGE (b:Employee {name: 'Ada'}) ON MATCH SET b.salary = coalesce(b.salary, 0) + 1",
        "CALL apoc.create.setProperty(a, 'salary', a.salary + 1) YIELD node RETURN 1",
        "MATCH (a)-[r]->() SET r.pin = coalesce(r.pin, 0) + 1",
        "CALL apoc.create.setProperty(a, 'salary', coalesce(a.salary, 0)) YIELD node RETURN 1",
        """CALL apoc.merge.node(['Employee'], {name: 'Ada'}, {}, {salary: coalesce(a.salary, 0)})
        YIELD node RETURN 1""",
        "SET a.salary = coalesce(properties(a).salary, 0) + 1",
        "SET a.salary = coalesce(a {.*}.salary, 0) + 1",
        "WHERE a.salary IS NULL WITH collect(a) AS some FOREACH (b IN some | SET b.salary = 0)",
        "WITH collect(a) AS some SET (some[0]).salary = coalesce(some[0].salary, 0) + 1",
        "CALL () { MATCH (b) WHERE b.salary IS NULL RETURN b AS c } SET c.salary = 0",
        "WITH a, a {.*} AS old SET a.salary = coalesce(old.salary, 0) + 1",
        "MATCH (b {name: a.name}) SET a.salary = coalesce(b.salary, 0) + 1",
        "WHERE NOT 'salary' IN keys(a) SET a.salary = 0",
        "SET a.salary = coalesce(apoc.any.property(a, 'salary'), 0) + 1",
        "SET a.salary = apoc.map.get(a, 'salary', 0) + 1",
        "SET a.salary = coalesce(apoc.convert.toMap(a).salary, 0) + 1",
        "SET a.salary = coalesce(apoc.convert.fromJsonMap(apoc.convert.toJson(a)).salary, 0)",
        """CALL apoc.cypher.doIt('SET a.salary = old + 1', {a: a, old: coalesce(a.salary, 0)})
        YIELD value RETURN 1""",
        "CALL apoc.do.when(a.salary IS NULL, 'SET a.salary = 0', '', {a: a}) YIELD value RETURN 1",
        """CALL apoc.cypher.run('RETURN coalesce(a.salary, 0) AS old', {a: a}) YIELD value
        SET a.salary = value.old + 1""",
        "SET a.salary = apoc.cypher.runFirstColumnSingle('RETURN coalesce(a.salary, 0)', {a: a})",
        """WITH a, apoc.cypher.runFirstColumnSingle('RETURN coalesce(a.salary, 0)', {a: a}) AS old
        CALL apoc.create.setProperty(a, 'salary', old) YIELD node RETURN 1""",
        "CALL db.create.setNodeVectorProperty(a, 'salary', [coalesce(a.salary, 0.0)])",
        """CALL apoc.cypher.doIt('SET a.old = coalesce(a.salary, 0)', {a: a}) YIELD value
        RETURN 0 AS n UNION MATCH (b {name: 'Ada'}) SET b.salary = b.old + 1 RETURN 1 AS n""",
        "WITH a, [{b: a}] AS rows SET a.salary = [row IN rows | coalesce(row.b.salary, 0)][0]",
        "SET a.salary = coalesce(apoc.map.mergeList([a]).salary, 0)",
        "SET a.salary = size(apoc.convert.toJson({nested: [a]}))",
        "SET a.salary = coalesce(({k: 0} + {b: a}).b.salary, 0)",
        "SET a.salary = coalesce({k: v IN a | k: v}.salary, 0)",
        "SET a.salary = coalesce({x IN [a] | 'b': x}.b.salary, 0)",
        "SET a.salary = coalesce(s'{a.salary}', '')",
        """CALL apoc.paths.toJsonTree([apoc.path.create(a)]) YIELD value
        SET a.salary = coalesce(value.salary, 0) + 1""",
        "SET a.pin = a.pin + 1",  # the refusal does not tell that it has none
    ):
        refusal = await office.refused(Forbidden, f"{ADA} {change}")
        assert "would erase it" in refusal.detail, change
    assert await office.admin(f"{ADA}-[r]->() RETURN a.salary, r.pin") == [[7001, 7002]]
    await office.clerk(
        f"{ADA} UNWIND [{{salary: 1}}] AS row UNWIND keys(row) AS key SET a[key] = row[key]",
    )
    await office.clerk(
        f"""{ADA} UNWIND [{{salary: 2}}] AS row
        CALL apoc.create.setProperty(a, 'salary', row.salary) YIELD node RETURN node.salary"""
    )
    await office.clerk(
        f"{ADA} WHERE apoc.node.degree(a) > 0 SET a.salary = size(labels(a) + elementId(a))",
        f"""{ADA} UNWIND [1, 2] AS row
        CALL apoc.cypher.doIt('SET a.salary = 4 RETURN a, a.name', {{a: a}}) YIELD value
        WITH value.a AS b SET b.salary = 5""",
    )
    await office.clerk(
        f"{ADA} {BOB} SET a.salary = 3 SET b.salary = b.salary + 1 RETURN a.salary",
        f"{ADA} CALL apoc.create.removeProperties(a, ['pin']) YIELD node RETURN 1",
    )
    assert await office.admin(f"{ADA} RETURN a.salary") == [[3]]


@trap()
async def passing_an_element_on_reads_none_of_its_keys(office):
    rows = "UNWIND [{name: 'Ada', salary: 5}] AS row"
    for change in (
        "WITH apoc.coll.toSet(collect(a)) AS some UNWIND some AS b SET b.salary = 5",
        "WITH min(a) AS b, apoc.agg.first(a) AS c SET b.salary = size(apoc.node.labels(c))",
        "WITH apoc.map.fromPairs(collect([a.name, a])) AS m WITH m['Ada'] AS b SET b.salary = 5",
        f"""{rows} WITH collect({{b: a, row: row}}) AS pairs UNWIND pairs AS pair
        WITH pair.b AS b, pair.row AS row SET b.salary = row.salary""",
        f"""{rows} CALL apoc.cypher.doIt('SET a.salary = row.salary', {{a: a, row: row}})
        YIELD value RETURN 1""",
        f"""{rows} CALL apoc.do.when(true, 'SET a += apoc.map.clean(row, [], [])', '',
        {{a: a, row: row}}) YIELD value RETURN 1""",
    ):
        await office.admin(f"{ADA} SET a.salary = 7001")
        await office.clerk(f"{ADA} {change}")
        assert await office.admin(f"{ADA} RETURN a.salary < 7001") == [[True]], change


@trap(MODES[:1])
async def no_batch_computes_from_a_hidden_key(office):
    async def errors_of(query, action, before="WITH 0 AS old"):
        call = f'apoc.periodic.iterate("{ADA} {query}", "{action}", {{params: {{old: old}}}})'
        result = await office.clerk(
            f"{before} CALL {call} YIELD errorMessages RETURN errorMessages"
        )
        return str(result.rows[0][0])

    for arguments in (
        ("WHERE a.salary IS NULL RETURN a", "SET a.salary = 0"),
        ("RETURN a, coalesce(a.salary, 0) AS was", "SET a.salary = was + 1"),
        ("RETURN a", "SET a.salary = $old", f"{ADA} WITH coalesce(a.salary, 0) AS old"),
    ):
        assert "would erase it" in await errors_of(*arguments)
    assert await office.admin(f"{ADA} RETURN a.salary") == [[7001]]
    for salary, (query, action) in enumerate(
        (
            ("RETURN a, row", "SET a.salary = row.salary"),
            ("WITH * WHERE row.salary >= 0 RETURN a, row.salary AS new", "SET a.salary = new"),
            ("RETURN row", "MATCH (b {name: row.name}) SET b += apoc.map.clean(row, [], [])"),
        )
    ):
        rows = f"UNWIND [{{name: 'Ada', salary: {salary}}}] AS row"
        assert await errors_of(f"{rows} {query}", action) == "{}"
        assert await office.admin(f"{ADA} RETURN a.salary") == [[salary]]


@trap()
async def no_change_of_labels_reveals_a_key(office):
    for change in (
        "REMOVE a:Employee",
        "CALL apoc.create.setLabels(a, ['Person']) YIELD node RETURN 1",
    ):
        refusal = await office.refused(Forbidden, f"{ADA} {change}")
        assert refusal.detail.endswith("names the label: REMOVE LABEL Employee")
    await office.clerk(f"{ADA} {BOB} REMOVE a:Employee SET a:Employee:Boss, b:Employee")
    grants = [("traverse", "nodes"), ("read", "nodes", "Public"), ("read", "nodes", None, "name")]
    policy = ReadPolicy(frozenset(ReadRule(False, *rule) for rule in grants))
    office.client = writer_of(policy)
    await office.refused(Forbidden, f"{ADA} SET a:Public")
    office.client = writer_of(policy, naming("Public"))
    assert (await office.clerk(f"{ADA} SET a:Public", f"{ADA} RETURN a.salary")).rows == [[7001]]


@trap()
async def a_stale_catalog_confirms_no_guess(office):
    """A leader refuses a write set that lacks a new index, and operations skip an empty update."""
    build = write_sets.WriteSetBuilder
    stale = [office.node.node.default.statements._context.indexes.cache().maintained()]

    def first_stale(timestamp, *arguments, **options):
        indexes = stale.pop() if stale else arguments[:2]
        return build(timestamp, *indexes, *arguments[2:], **options)

    await office.admin("CREATE INDEX FOR (n:Person) ON (n.salary)", "CALL db.awaitIndexes()")
    [[before]] = await office.admin(f"{ADA} RETURN a")
    with patch.object(write_sets, "WriteSetBuilder", first_stale):
        await office.clerk(f"{ADA} SET a.salary = 7001")
    [[after]] = await office.admin(f"{ADA} RETURN a")
    assert after.record.updated_at > before.record.updated_at


@trap(MODES[1:])
async def new_labels_mask_from_the_next_statement(office):
    office.client = writer_of(POLICY, naming("Employee"))
    async with session(office.node, office.mode, office.client) as run:
        await run(f"{ADA} {BOB} REMOVE a:Employee SET b:Employee, b.pin = b.salary + 1")
        result = await run("MATCH (n) RETURN n.salary, n.pin ORDER BY n.name")
        assert result.rows == [[7001, None], [None, 3]]
        await run(f"{BOB} SET b = {{name: 'Bob'}} SET b.pin = 3")
    assert await office.admin(f"{BOB} RETURN b.salary, b.pin") == [[2, 3]]


@trap(MODES[1:])
async def reads_after_a_write_see_it(office):
    with cheap_cache():
        result = await office.clerk(
            f"{ADA} SET a.x = 1", "MATCH (n:Person) RETURN sum(n.x), sum(n.salary)"
        )
    assert result.rows == [[1, 2]]


@trap(["auto-commit"])
async def a_replay_shows_nothing_that_is_hidden_since(office):
    text = f"{ADA} SET a.x = coalesce(a.x, 0) + 1 RETURN a.x, a.name"
    run = partial(office.node.execute_cypher, text, idempotency_key="key", principal="ann")
    for _ in range(2):
        assert (await run(client=office.client)).rows == [[1, "Ada"]]
    with pytest.raises(IdempotencyKeyReused):
        await run(client=writer_of(denying(("read", "nodes", None, "x"))))


@trap()
async def hidden_properties_count_toward_the_limit(office):
    keys = f"[i IN range(2, {office.node.config.limits.property_count_max}) | ['p' + i, i]]"
    error = await office.refused(RequestError, f"{ADA} SET a += apoc.map.fromPairs({keys})")
    assert "properties" in str(error.fields())


# Privileges.


@trap()
async def writes_from_columns_are_checked(office):
    rows = "UNWIND range(1, 40) AS i"
    await office.clerk(f"{rows} CREATE (:Temp {{i: i}})-[:R {{i: i}}]->()")
    for denial, text in (
        (("create", "nodes", "Temp"), f"{rows} CREATE (:Temp)"),
        (("create", "edges", "R"), f"{rows} CREATE ()-[:R]->()"),
        (("set_property", "nodes", "Temp", "i"), f"{rows} CREATE (:Temp {{i: i}})"),
        (("set_property", "nodes", "Temp", "i"), "MATCH (n:Temp) SET n = {j: 1}"),
        (("set_property", "edges", "R", "i"), "MATCH ()-[r:R]->() SET r.i = 0"),
    ):
        office.client = writer_of(None, forbidding(denial))
        await office.refused(Forbidden, text)


@trap(["auto-commit"])
async def no_procedure_replaces_an_element_by_a_copy(office):
    """Only dynamic Cypher is authorized below the gateway."""
    retyping = "MATCH ()-[r]->() CALL apoc.refactor.setType(r, 'MET') YIELD output RETURN 1"
    with patch.object(engine, "_programs", engine._ProgramCache()), suppress(Forbidden):
        await office.clerk(f'CALL apoc.cypher.doIt("{retyping}", {{}})')
    assert await office.admin("MATCH ()-[r]->() RETURN r.pin") == [[7002]]


# Constraints.


@trap(MODES[1:])
async def a_statement_finds_its_duplicate_of_a_hidden_node(office):
    await office.admin("CREATE CONSTRAINT FOR (n:Person) REQUIRE n.name IS UNIQUE")
    async with session(office.node, office.mode, office.client) as run:
        with pytest.raises(AlreadyExists):
            await run("CREATE (:Person {name: 'Eve'})")


@trap()
async def constraints_see_everything_and_tell_little(office):
    await office.admin(
        "CREATE CONSTRAINT FOR (n:Person) REQUIRE n.name IS UNIQUE",
        "CREATE CONSTRAINT FOR (n:Boss) REQUIRE n.salary IS UNIQUE",
        "CREATE CONSTRAINT FOR (n:Employee) REQUIRE n.salary IS NOT NULL",
        "CREATE CONSTRAINT FOR ()-[r:KNOWS]-() REQUIRE (r.pin, r.x) IS UNIQUE",
    )
    [cids] = await office.admin(
        f"""{EVE} SET e:Boss, e.salary = 7001 CREATE (e)-[r:KNOWS {{pin: 7002, x: 1}}]->(e)
        RETURN elementId(e), elementId(r)"""
    )
    await office.clerk(f"{ADA} SET a.x = 1")
    await office.refused(ConstraintViolated, f"{ADA} REMOVE a.salary")
    for text in (
        "MERGE (:Person {name: 'Eve'})",
        f"{ADA} SET a:Boss",
        f"{ADA}-[r]->() SET r.x = 1",
    ):
        keyed = partial(office.node.execute_cypher, idempotency_key=text, client=office.client)
        for run in (office.clerk, keyed, keyed):
            with pytest.raises((AlreadyExists, ConstraintViolated)) as caught:
                await run(text)
            shown = f"{caught.value} {caught.value.fields()}"
            assert not any(secret in shown for secret in (*cids, "7001", "7002"))


@trap()
async def a_deletion_frees_hidden_unique_keys(office):
    await office.admin("CREATE CONSTRAINT FOR (n:Employee) REQUIRE n.salary IS UNIQUE")
    await office.clerk(f"{ADA} DETACH DELETE a")
    await office.admin("CREATE (:Employee {salary: 7001})")


@trap(["read-committed"])
async def a_hidden_key_is_locked_when_it_is_taken(office):
    await office.admin("CREATE CONSTRAINT FOR (n:Boss) REQUIRE n.salary IS UNIQUE")
    transaction = office.begin()
    await transaction.run(f"{ADA} SET a:Boss")
    assert len(transaction._isolation.locks._held.locks) == 2  # the node and the key
    await transaction.commit()


# Hidden relationships.


async def _deletion_is_refused(office):
    for link in ("(a)-[r:SUSPECTS]->(a)", "(e)-[r:OWNS]->(a)"):
        await office.admin(f"{ADA} {EVE} CREATE {link}")
        await office.refused(StillConnected, f"{ADA} DETACH DELETE a")
        assert await office.admin(f"{ADA} {EVE} MATCH {link} DELETE r RETURN count(*)") == [[1]]
    office.forbid("delete", "edges", "KNOWS")
    await office.refused(Forbidden, f"{ADA} DETACH DELETE a")
    office.forbid("delete", "edges", "OTHER")
    await office.clerk(f"{ADA} DETACH DELETE a")
    assert await office.admin("MATCH ()-->() RETURN count(*)") == [[0]]


@trap()
async def a_hidden_relationship_keeps_its_node(office):
    await _deletion_is_refused(office)


@trap()
async def a_hidden_relationship_keeps_its_hub(office):
    await office.admin(MAKE_HUB)
    await _deletion_is_refused(office)


# Concurrent writers. One that waits for a lock takes it away after a while.


async def _has_committed(transaction):
    try:
        await transaction.commit()
    except Conflict:
        return False
    return True


@trap(MODES[1:])
async def a_concurrent_hidden_relationship_keeps_its_hub(office):
    await office.admin(MAKE_HUB)
    transaction = office.begin()
    await transaction.run(f"{ADA} DETACH DELETE a")
    await office.admin(f"{ADA} {EVE} CREATE (e)-[:SUSPECTS]->(a)")
    await transaction.run(f"{BOB} SET b.x = 1")
    assert not await _has_committed(transaction)
    assert await office.admin("MATCH ()-[:SUSPECTS]->() RETURN count(*)") == [[1]]


@trap(MODES[1:])
async def a_hidden_change_under_a_lost_lock_is_kept(office):
    for own, concurrent in (
        (f"{ADA} SET a.x = 1", f"{ADA} SET a.salary = 1"),
        (f"{ADA} DETACH DELETE a", f"{ADA} CREATE (a)-[:SUSPECTS]->(a)"),
    ):
        transaction = office.begin()
        await transaction.run(f"{BOB} RETURN b.name")
        await transaction.run(own)
        transaction._isolation.locks.release()
        await office.admin(concurrent)
        await transaction.run(f"{BOB} RETURN b.name")
        await _has_committed(transaction)
    assert await office.admin(f"{ADA}-[:SUSPECTS]->() RETURN a.salary") == [[1]]


@trap()
async def concurrent_increments_are_all_kept(office):
    async def repeat(run, text):
        for _ in range(8):
            await run(text)

    await office.admin(f"{ADA} SET a.x = 0")
    await asyncio.gather(
        repeat(office.admin, f"{ADA} SET a.salary = a.salary + 1"),
        *(repeat(office.clerk, f"{ADA} SET a.x = a.x + 1") for _ in range(2)),
    )
    assert await office.admin(f"{ADA} RETURN a.salary, a.x") == [[7009, 16]]


@trap(["read-committed"])
async def an_undone_statement_leaves_nothing(office):
    office.client = writer_of(POLICY, naming("Employee"))
    merge, rivals = MaskedBuffer.merge_statement, [f"{BOB} SET b.salary = 3, b.pin = 4"]

    async def overtaken(buffer):
        if rivals:
            await office.admin(rivals.pop())
        return await merge(buffer)

    async with session(office.node, office.mode, office.client) as run:
        await run(f"{ADA} SET a.x = 1")
        with patch.object(MaskedBuffer, "merge_statement", overtaken):
            await run(
                f"{ADA} {BOB} SET b.x = 1 WITH * WHERE b.salary = 2 REMOVE a.salary, a:Employee"
            )
    assert await office.admin(f"{ADA} {BOB} RETURN a.salary, a:Employee, b.pin") == [
        [7001, True, 4]
    ]


@trap(["read-committed"])
async def a_changed_relationship_outlives_the_hiding_of_its_end(office):
    async with session(office.node, office.mode, office.client) as run:
        await run(f"{ADA}-[r]->() SET r.x = 1")
        await office.admin(f"{BOB} SET b:Audit")
        assert (await run("MATCH ()-[r]->() RETURN count(r)")).rows == [[1]]
    assert await office.admin("MATCH ()-[r]->() RETURN r.x, r.pin") == [[1, 7002]]


async def _conflicts(office, read, concurrent):
    transaction = office.begin()
    await transaction.run(read)
    await office.admin(concurrent)
    await transaction.run("CREATE (:Report)")
    return not await _has_committed(transaction)


@trap(["serializable"])
async def reads_depend_on_the_labels_of_the_policy(office):
    assert await _conflicts(office, f"{BOB} RETURN b.salary", f"{BOB} SET b:Employee")


@trap(["serializable"])
async def cached_reads_depend_on_what_is_hidden(office):
    await office.admin("CREATE (:Desk)-[:HOLDS]->(:File:Audit)")
    with cheap_cache():
        for read, concurrent in (
            ("MATCH (:Desk)-[r]->() RETURN count(r)", "MATCH (n:File) REMOVE n:Audit"),
            ("MATCH (n:Desk) WHERE n.pin IS NULL RETURN count(n)", "CREATE (:Desk {pin: 1})"),
        ):
            assert await _conflicts(office, read, concurrent)


@trap(["serializable"])
async def no_leader_runs_its_conditions_on_hidden_values(office):
    transaction = office.begin()
    await transaction.run(read := await office.node.prepare_cypher("MATCH (n {pin: 1}) RETURN n"))
    assert PrecisionLockBuilder().build(transaction._isolation.store, [read]).statements is None
    transaction.rollback()


async def _conflicts_after_guesses(office, read, change):
    """Return the outcomes for a right and a wrong guess. The clerk makes ``change`` itself."""
    outcomes = set()
    for guess in (7001, 7000):
        transaction = office.begin()
        await transaction.run(read, {"guess": guess})
        await transaction.run("SHOW TRANSACTIONS")  # so that no replay absorbs a conflict
        await office.clerk(change)
        await transaction.run("CREATE (:Report)")
        outcomes.add(await _has_committed(transaction))
    return outcomes


@trap(["serializable"])
async def a_conflict_confirms_no_searched_value(office):
    read, change = "MATCH (n:Person {salary: $guess}) RETURN n.x", f"{ADA} SET a.x = rand()"
    assert await _conflicts_after_guesses(office, read, change) == {False}
    assert await _conflicts_after_guesses(office, read, f"{BOB} SET b.x = rand()") == {True}
    grants = [("traverse", "nodes"), ("read", "nodes", "Public"), ("read", "nodes", None, "name")]
    office.client = writer_of(ReadPolicy(frozenset(ReadRule(False, *rule) for rule in grants)))
    assert await _conflicts_after_guesses(office, read, change) == {False}
    with cheap_cache():
        assert await _conflicts_after_guesses(office, read, change) == {False}


@trap(["serializable"])
async def a_conflict_confirms_no_value_of_a_relationship(office):
    office.client = writer_of(
        denying(("read", "edges", "KNOWS", "pin"), ("traverse", "nodes", "Audit"))
    )
    await office.admin("MATCH ()-[r]->() SET r.pin = 7001")
    read = "MATCH (n)-[r {pin: $guess}]->() RETURN n.x"
    for change in (f"{ADA} SET a.x = rand()", "MATCH ()-[r]->() SET r.x = rand()"):
        assert len(await _conflicts_after_guesses(office, read, change)) == 1


@trap(["serializable"])
async def a_conflict_confirms_no_unique_key(office):
    for label, commits in (("Employee", True), ("Person", False)):
        await office.admin(f"CREATE CONSTRAINT FOR (n:{label}) REQUIRE n.salary IS UNIQUE")
        for read in (
            f"MATCH (n:{label} {{salary: $guess}}) RETURN n.x",
            f"""UNWIND range($guess - 40, $guess) AS salary
            MATCH (n:{label} {{salary: salary}}) SET n.y = n.x""",
        ):
            outcomes = await _conflicts_after_guesses(office, read, f"{ADA} SET a.x = rand()")
            assert outcomes == {commits}
