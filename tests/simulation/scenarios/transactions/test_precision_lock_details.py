"""Tests that a precision lock decides for neighbours, procedures and both halves of an edge."""

import asyncio

import pytest
from msgspec.structs import replace

from cluster_core.coordinator.statements.reads import procedure_reads
from cluster_core.replication.locking import precision_locks as matching
from cluster_core.txn.claims.leader import ClaimLeader
from tests.simulation.harness.world import play
from tests.simulation.schedules import precision_locks
from tests.simulation.schedules.lock_waits import waiting
from tests.simulation.schedules.open_transactions import Session
from tests.simulation.schedules.precision_locks import (
    INCOMING,
    OUTGOING,
    POST,
    RENAME,
    UNRELATED,
    UPDATE,
    only_matches_wait,
    posts_of_two_authors,
    with_links,
)
from tests.simulation.schedules.progress import cypher
from tests.simulation.schedules.steps import AT_HOME_S, settle

pytestmark = [pytest.mark.simulation, pytest.mark.slow]

ORDER = "MATCH (o:Order {id: 3})"
NEIGHBOURS = f"{ORDER} OPTIONAL MATCH (o)-->(x) RETURN x"
BY_AUTHOR = "MATCH (:Channel {{id: 1}}){}(m {{author: 'u7'}}) RETURN count(m)".format
LINK = "MATCH (c:Channel {{id: {}}}), (m:Message {{id: {}}}) CREATE (c){}(m)".format


def check(cases, setup="RETURN 1"):
    """Play the arguments of ``only_matches_wait`` for each case, on one graph."""

    async def scenario(world):
        await with_links(world)
        await cypher(world.nodes[0], setup)
        for case in cases:
            try:
                await only_matches_wait(world, *case)
            except AssertionError as error:
                error.add_note(repr(case))
                raise

    play(1, scenario)


def renamings(user, reads):
    """Each read returns the name of ``user``, and follows a search of all users."""
    return [
        ([UPDATE, read], RENAME(user, number), [RENAME(9, number), RENAME(10, number), UNRELATED])
        for number, read in enumerate(reads)
    ]


def test_only_an_update_of_a_neighbour_that_was_reached_waits():
    near = [
        NEIGHBOURS,
        f"{ORDER}-[:BY]->(x:User) RETURN x.name",
        f"{ORDER} RETURN [(o)--(x) | x.name]",
        f"{ORDER} MATCH (x) WHERE elementId(x) = o.user RETURN x.name",
        "MATCH p = (:Order {id: 3})-[*2]->() RETURN [x IN nodes(p) | x.name]",
    ]
    far = [f"{ORDER}-[:BY]->()-[:KNOWS]->(x) RETURN x.name", f"{ORDER}-[*0..2]->(x) RETURN x.name"]
    check(renamings(3, near) + renamings(4, far))


def test_a_neighbour_that_a_scan_has_reached_counts_only_if_its_other_end_fits():
    scan = "MATCH (o)-[r:BY]->(x) USING SCAN r:BY WHERE o:Order AND o.id = 3"
    check(renamings(3, [f"{scan} RETURN x.name"]))


def test_an_update_of_both_ends_of_a_scanned_edge_waits():
    loop = "MATCH (u:User {id: 30}) SET u.ok = true CREATE (u)-[:LIKES]->(u)"
    read = "MATCH (a)-[r:LIKES]->(b) USING SCAN r:LIKES WHERE a.ok AND b.ok RETURN a.id"
    check([([read, UPDATE], "MATCH ()-[:LIKES]->(n) SET n.ok = false", [])], loop)


def test_an_update_waits_that_lets_a_linked_node_start_a_match():
    follows = "MATCH (u:User), (c:Channel) CREATE (u)-[:FOLLOWS]->(c)"
    search = "MATCH (u:User)-[:FOLLOWS]->(c) WHERE toLower(u.name) = 'ann' RETURN c.id"
    check([([search, UPDATE], RENAME(9, "Ann"), [RENAME(3, "Bob")])], follows)


def test_only_an_update_of_what_a_procedure_has_read_waits():
    reads = [
        "CALL apoc.merge.node(['User'], {id: 3}) YIELD node",
        f"{ORDER} CALL apoc.neighbors.tohop(o, 'BY>', 1) YIELD node",
        f"{ORDER} CALL apoc.nodes.get(o.user) YIELD node",
        "CALL apoc.when(true, 'MATCH (u:User {id: 3}) RETURN u') YIELD value WITH value.u AS node",
    ]
    named = [f"{read} RETURN node.name" for read in reads]
    labelled = UPDATE + " WITH u CALL apoc.create.addLabels(u, ['Seen']) YIELD node RETURN 1"
    counted = "CALL apoc.meta.stats() YIELD nodeCount RETURN nodeCount"
    check(
        [
            *renamings(3, named),
            ([UPDATE, counted], UNRELATED, [RENAME(9, "counted")]),
            ([labelled], RENAME(5, "U1"), [RENAME(9, "labelled"), UNRELATED]),
        ]
    )


def test_a_procedure_is_protected_where_a_pattern_has_read_the_same_list():
    degree = "MATCH (c:Channel {id: 1}) RETURN apoc.node.degree.in(c, 'IN')"
    check([([BY_AUTHOR(INCOMING), degree, UPDATE], POST(INCOMING, "bob"), [UNRELATED], 3)])


@pytest.mark.parametrize("name", ["\ud800", "a\0b"], ids=["surrogate", "null"])
def test_a_procedure_may_search_for_a_name_that_nothing_can_have(name):
    async def scenario(world):
        await with_links(world)
        holder = Session(world.nodes[0])
        await holder.run(f"{ORDER} RETURN apoc.node.degree(o, $name)", name=name)
        await holder.run(UPDATE)
        await holder.commit()

    play(1, scenario)


def test_only_a_new_edge_whose_ends_match_waits():
    play(1, precision_locks.posts_beside_a_reader)


def test_only_a_new_edge_whose_properties_match_waits():
    cases = []
    for link in ("<-[:IN {{stars: {}}}]-", "-[:HAS {{stars: {}}}]->"):
        read = f"MATCH (:Channel {{id: 1}}){link.format(7)}() RETURN count(*)"
        cases.append(([read, UPDATE], POST(link.format(7), ""), [POST(link.format(8), "")], 3))
    check(cases)


@pytest.mark.parametrize("link", [INCOMING, OUTGOING])
def test_only_a_matching_edge_between_stored_nodes_waits(link):
    unrelated = [LINK(2, 7, link), *(LINK(1, message, link) for message in (0, 8, 9))]
    deleted = f"MATCH (:Channel {{id: 1}}){link.replace('[', '[r')}({{id: 7}}) DELETE r"
    held = [BY_AUTHOR(link), UPDATE]
    check([(held, LINK(1, 7, link), unrelated), (held, deleted, [])])


@pytest.mark.parametrize("link", [INCOMING, OUTGOING])
def test_an_update_waits_that_makes_a_passed_edge_match(link):
    update = "MATCH (m:Message {author: 'eve'}) SET m.author = 'u7'"
    check([([BY_AUTHOR(link), UPDATE], update, [POST(link, "eve")], 3)])


def test_an_end_that_was_not_read_may_change_with_an_edge_that_does_not_match():
    stars = (
        "UNWIND range(1, 240) AS id CREATE (:Fan {id: id})-[:RATED {stars: id}]->(:Film {id: id})"
    )
    read = "MATCH ()-[r:RATED]->() WHERE r.stars % 100 = 4 SET r.seen = true"
    delete = "MATCH (f:Film {{id: {}}}) DETACH DELETE f".format
    rate = (
        "MATCH (f:Fan {id: 9}), (m:Film {id: 10}) CREATE (f)-[:RATED {stars: 1}]->(m) SET m.n = 1"
    )
    check([([read], delete(4), [*map(delete, (3, 8, 13)), rate])], stars)


def test_a_write_waits_that_matches_only_with_the_holders_changes():
    renamed = "MATCH (m:Message {id: 0}) SET m.author = 'u7'"
    linked = f"{ORDER}, (u:User {{id: 20}}) CREATE (o)-[:BY]->(u)"
    check(
        [
            ([renamed, BY_AUTHOR(INCOMING), UPDATE], LINK(1, 0, INCOMING), []),
            ([linked, UPDATE, NEIGHBOURS], RENAME(20, "new"), [RENAME(21, "new")]),
        ]
    )


def test_a_new_edge_of_a_deleted_node_waits():
    liked = f"{ORDER} CREATE (:Fan)-[:LIKES]->(o)"

    async def scenario(world):
        await with_links(world)
        holder = Session(world.nodes[0])
        for statement in (f"{ORDER} DETACH DELETE o", UPDATE):
            await holder.run(statement)
        await asyncio.sleep(1)
        fans = [await waiting(cypher(node, liked)) for node in world.nodes]
        await holder.commit()
        await asyncio.gather(*fans)

    play(1, scenario)


@pytest.mark.parametrize(
    ("module", "bound", "read"),
    [
        (matching, "EDGES_MAX", NEIGHBOURS),
        (
            procedure_reads,
            "ITEMS_MAX",
            "CALL apoc.merge.node(['User'], {id: 3}) YIELD node RETURN 1",
        ),
    ],
    ids=["edges", "procedures"],
)
def test_beyond_a_bound_any_update_waits(module, bound, read, monkeypatch):
    monkeypatch.setattr(module, bound, 0)
    check([([UPDATE, read], RENAME(9, "new"), ["CREATE (:Audit)"])])


def test_a_second_database_decides_as_the_first():
    async def scenario(world):
        world.use_tenant(3)
        await settle(world, AT_HOME_S)
        await world.create_tenant()
        for statement in (precision_locks.USERS, *precision_locks.LINKS):
            await cypher(world.nodes[0], statement)
        await posts_of_two_authors(world)

    play(1, scenario)


def test_a_matching_edge_waits_for_a_lock_with_details_that_shares_no_edges(monkeypatch):
    """A coordinator of 0.9.0 sends such a lock, until each leader has granted it."""
    acquire, grants = ClaimLeader._serve_acquire, []

    async def acquire_unshared(self, peer, request):
        if lock := request.claim.precision:
            unshared = replace(lock, shares_edges=False)
            request = replace(request, claim=replace(request.claim, precision=unshared))
        grants.append(grant := await acquire(self, peer, request))
        return grant

    async def scenario(world):
        await with_links(world)
        for link in (INCOMING, OUTGOING):
            await only_matches_wait(world, [BY_AUTHOR(link), UPDATE], POST(link, "u7"), [], 4)
        assert {grant.uses_details for grant in grants if grant.is_granted} == {True}

    monkeypatch.setattr(ClaimLeader, "_serve_acquire", acquire_unshared)
    play(1, scenario)
