"""Tests how the Python client addresses a database, against mock servers."""

import json
import re

import httpx
import pytest

from kotoba_client import Client, CreateNode, Unreachable
from kotoba_client.database_paths import path_in
from tests.clients.python import statuses
from tests.documents import ROOT

STATUS = statuses.STATUS | {"partitions": {"partition_count": 64}}
CIDS = [
    "bafyreigdmqpykrgxyaxtlafqpqhzrb7qy2rh75nldvfd4tucqmqqme5yje",
    "bafyreiaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa",
]
DONE = {"cid": CIDS[0], "version": CIDS[0], "partition": 0, "timestamp": "1.00000"}
SHOP = "/v1/databases/shop"


@pytest.fixture
def shop(respx_mock):
    respx_mock.get(path="/v1/status").respond(json=STATUS)
    respx_mock.get(path=SHOP).respond(json={"partition_count": 1})
    with Client("a:1", database="shop") as client:
        yield client


def test_calls_on_the_graph_name_the_database_and_those_on_the_cluster_do_not(shop, respx_mock):
    respx_mock.post(path=f"{SHOP}/operations/batch").respond(json={"results": [DONE]})
    respx_mock.get(path=f"{SHOP}/indexes").respond(json={"indexes": []})
    respx_mock.get(path="/v1/backups").respond(json={"jobs": []})
    assert [outcome.cid for outcome in shop.write_many([CreateNode()])] == CIDS[:1]
    assert shop.using(timeout_s=5).indexes() == shop.backup_jobs() == []


def test_leaders_are_remembered_by_the_partitions_of_the_database(shop, respx_mock):
    leader = {"node_id": "b", "address": "b:1"}
    follower = respx_mock.post(host="a").respond(307, json={"code": "not_leader", "leader": leader})
    written = respx_mock.post(host="b", path=f"{SHOP}/operations").respond(json=DONE)
    for cid in CIDS:
        shop.update_node(cid, {"n": 1})
    assert (follower.call_count, written.call_count) == (1, 2)


def test_a_drop_whose_outcome_is_unknown_is_not_repeated(shop, respx_mock):
    drop = respx_mock.delete(path="/v1/databases/crm").mock(side_effect=httpx.ReadError)
    with pytest.raises(Unreachable):
        shop.drop_database("crm")
    assert drop.call_count == 1


@pytest.mark.parametrize("name", ["", ".", "..", "shop/nodes", "shop%2Fnodes", "a?b", "shop\n"])
def test_a_name_is_never_a_path(name, respx_mock):
    with pytest.raises(ValueError, match="not the name of a database"):
        Client("a:1", database=name)
    with Client("a:1") as db, pytest.raises(ValueError, match="not the name of a database"):
        db.drop_database(name)


def test_exactly_the_routes_that_the_api_has_for_each_database_get_the_prefix():
    paths = json.loads((ROOT / "openapi/openapi.json").read_text())["paths"]
    prefixed = {path for path in paths if path.startswith("/v1/databases/{database}/")}
    moved = {path_in("shop", path) for path in paths} - paths.keys()
    assert {path.replace("/shop/", "/{database}/") for path in moved} == prefixed


def test_the_typescript_client_knows_the_same_routes_of_the_cluster():
    sources = ("python/kotoba_client/database_paths.py", "typescript/src/database-paths.ts")
    ours, theirs = (
        re.findall(r"backups\|[a-z|]+", (ROOT / "clients" / name).read_text()) for name in sources
    )
    assert ours == theirs != []
