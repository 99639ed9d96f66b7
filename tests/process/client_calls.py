"""``client_calls.py sync|async URL KEY NAME TARGET``: calls every method of a Python client.

It imports nothing from ``tests``, so that it also runs with the client of an earlier release.
``NAME`` is for its databases and its user, and ``TARGET`` is a folder for backups. It prints a JSON
object: the client's file, the methods that it did not call, and the error of each failed scenario.
"""

import asyncio
import inspect
import json
import sys
import time
import traceback
from contextlib import contextmanager

import pandas as pd

import kotoba_client
from kotoba_client import ByKey, CreateEdge, CreateNode, NotFound, Request, prop

PATIENCE_S = 120
CLASSES = ("Client", "Rows", "Found", "Traversal")
CONVERSIONS = ("to_arrow", "to_df", "to_networkx", "to_pandas", "to_polars")
ADA, BOB = ByKey("Person", {"name": "Ada"}), ByKey("Person", {"name": "Bob"})
called = set()


def method(owner, name):
    called.add(f"{type(owner).__name__}.{name}")
    return getattr(owner, name)


class Awaited:
    """Makes each method of either kind of client a coroutine, and records its use."""

    def __init__(self, owner):
        self.owner = owner

    def __getattr__(self, name):
        async def call(*arguments, **options):
            result = method(self.owner, name)(*arguments, **options)
            if inspect.isawaitable(result):
                return await result
            if inspect.isasyncgen(result):
                return [item async for item in result]
            if inspect.isgenerator(result):
                return list(result)
            is_client = type(result).__name__.removeprefix("Async") in CLASSES
            return Awaited(result) if is_client else result

        return call


@contextmanager
def raises(error):
    try:
        yield
    except error:
        return
    raise AssertionError(f"no {error.__name__}")


async def until(read, condition):
    deadline = time.monotonic() + PATIENCE_S
    while not condition(value := await read()):
        assert time.monotonic() < deadline, value
        await asyncio.sleep(0.05)
    return value


class Scenarios:
    """They run in the order of their definitions, and build on each other."""

    def __init__(self, client_class, url, key, name, target):
        self._client_class, self._url, self._key = client_class, url, key
        self._name, self._target = name, target
        self._clients = []
        self._admin, self._db = self._connect(None), self._connect(name)

    def _connect(self, database, **credentials):
        credentials = credentials or {"api_key": self._key}
        self._clients.append(self._client_class(self._url, database=database, **credentials))
        return Awaited(self._clients[-1])

    async def _assert_restored(self, database):
        copy = self._connect(database)
        await until(copy.restoring, lambda restore: restore.state == "done")
        assert await copy.get_node(ADA) == await self._db.get_node(ADA)

    async def databases(self):
        admin = self._admin
        assert (await admin.create_database(self._name, partition_count=2)).partition_count == 2
        await admin.create_database(f"{self._name}-dropped")
        await admin.drop_database(f"{self._name}-dropped")
        assert self._name in [database.name for database in await admin.databases()]
        assert (await admin.status()).cluster_id
        assert (await admin.request("GET", "/v1/status"))["cluster_id"]
        assert (await admin.ask(Request(method="GET", path="/v1/status", timed=False))).is_success

    async def indexes(self):
        db = self._db
        assert (await db.create_index("Person", "name", unique=True)).unique
        await db.create_index("Person", "age")
        await db.drop_index("Person", "age")
        await db.cypher("CREATE FULLTEXT INDEX names FOR (n:Person) ON EACH [n.name]")
        await until(db.indexes, lambda indexes: [one.state for one in indexes] == ["ready"] * 2)

    async def writes(self):
        db = self._db
        ada = await db.create_node("Person", {"name": "Ada", "photo": b"\0"})
        await db.update_node(ada.cid, {"age": 36}, if_version=ada.version)
        assert (await db.merge_node("Person", {"name": "Bob"}, on_create={"age": 7})).created
        edge = await db.create_edge("KNOWS", ADA, BOB)
        await db.update_edge(edge.cid, {"since": 1843}, source=ada.cid)
        assert (await db.get_edge(edge.cid)).properties == {"since": 1843}
        await db.delete_edge((await db.merge_edge("LIKES", ADA, BOB)).cid)
        await db.delete_node((await db.write(CreateNode("Draft"))).cid, detach=True)
        loop = [CreateNode("Loop", ref="a"), CreateEdge("SELF", "$a", "$a")]
        assert len(await db.transact(loop)) == 2
        assert all(outcome.cid for outcome in await db.write_many([CreateNode("Bulk")] * 3))
        assert method(db.owner, "session") > ada.timestamp

    async def loads(self):
        people = pd.DataFrame({"name": ["Cy", "Di"]})
        loaded = await self._db.load_nodes(people, "Person", key="name", progress=False)
        assert loaded.created == 2
        ends = pd.DataFrame({"source": ["Cy"], "target": ["Di"]})
        keys = dict.fromkeys(("source_key", "target_key"), ("Person", "name"))
        assert (await self._db.load_edges(ends, "MET", **keys, progress=False)).created == 1

    async def reads(self):
        db = self._db
        ada = await db.get_node(ADA)
        assert ada.properties == {"name": "Ada", "photo": b"\0", "age": 36}
        assert list(await db.get_many([ada.cid])) == [ada]
        _, first = await db.history(ada.cid)
        assert await (await db.using(as_of=first.timestamp)).get_node(ada.cid) == first.entity
        assert (await db.shortest_path(ADA, BOB)).length == 1
        assert [hit.entity for hit in await db.search("names", "ada")] == [ada]
        with raises(NotFound):
            await db.get_node(ByKey("Person", {"name": "Nobody"}))

    async def rows(self):
        db = self._db
        found = await db.find_nodes("Person", where=prop("age") > 18, order_by="name")
        traversal = await db.traverse(ADA, "KNOWS")
        edges = await db.edges(ADA), await db.find_edges("KNOWS"), await traversal.edges()
        for rows in (found, traversal, *edges):
            assert list(await rows.all()) == [await rows.first()] == (await rows.page()).rows
            for conversion in CONVERSIONS:
                assert len(await getattr(rows, conversion)())
        assert await found.count() == await traversal.count() == 1
        assert [counted.count for counted in await found.count_by("name")] == [1]
        assert len((await traversal.graph()).nodes) == 2

    async def statements(self):
        db, statement = self._db, "MATCH p = (a {name: $name})-[r]->() RETURN a, r, p, date('2020')"
        table = await db.cypher(statement, {"name": "Ada"})
        assert table[0]["a"] == await db.get_node(ADA)
        assert await db.cypher_rows(statement, {"name": "Ada"}) == list(table)
        profiled = await db.cypher("PROFILE MATCH (n:Absent) RETURN n")
        assert profiled.plan
        assert profiled.notifications
        assert (await db.statement_statistics()).statements
        assert (await db.reset_statement_statistics()).unreachable == []

    async def transactions(self):
        await self._db.request("POST", "/v1/cypher/transactions", {})
        [running] = (await self._db.running_transactions()).transactions
        assert (await self._db.terminate_transaction(running.id)).id == running.id

    async def events(self):
        since = method(self._db.owner, "session")
        node = await self._db.create_node("Seen")
        events = method(self._db.owner, "events")(since=since, labels="Seen", entities=True)
        is_async = inspect.isasyncgen(events)
        event = None
        while not isinstance(event, kotoba_client.Change):
            event = await anext(events) if is_async else next(events)
        await events.aclose() if is_async else events.close()
        assert event.entity.cid == node.cid

    async def backups(self):
        admin = self._admin
        job = await admin.back_up(self._target, full=True, share=1, databases=[self._name])

        def is_done(jobs):
            return any(one.id == job.id and one.backups[0].state == "done" for one in jobs)

        await until(admin.backup_jobs, is_done)
        await admin.stop_backup_job(job.id)
        restored = f"{self._name}-restored"
        await self._connect(restored).restore(self._target, source_database=self._name)
        await self._assert_restored(restored)

    async def clones(self):
        if hasattr(self._client_class, "clone_database"):
            await self._admin.clone_database(self._name, f"{self._name}-clone")
            await self._assert_restored(f"{self._name}-clone")

    async def passwords(self):
        await self._admin.cypher(f"CREATE USER `{self._name}` SET PASSWORD 'first password'")
        user = self._connect(None, user=self._name, password="first password")
        await user.change_password("second password")
        assert (await user.cypher("SHOW CURRENT USER YIELD user")).rows == [[self._name]]

    async def closing(self):
        for client in map(Awaited, self._clients):
            await (client.aclose if hasattr(client.owner, "aclose") else client.close)()


async def main(kind, *arguments):
    prefix = "Async" if kind == "async" else ""
    scenarios, errors = Scenarios(getattr(kotoba_client, f"{prefix}Client"), *arguments), {}
    for name in (name for name in vars(Scenarios) if not name.startswith("_")):
        try:
            await getattr(scenarios, name)()
        except Exception as error:
            traceback.print_exc()
            errors[name] = f"{type(error).__name__}: {error}"
    offered = {
        f"{prefix}{owner}.{name}"
        for owner in CLASSES
        for name in dir(getattr(kotoba_client, prefix + owner))
        if not name.startswith("_")
    }
    return {"file": kotoba_client.__file__, "uncalled": sorted(offered - called), "errors": errors}


if __name__ == "__main__":
    json.dump(asyncio.run(main(*sys.argv[1:])), sys.stdout)
