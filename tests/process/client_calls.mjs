/**
 * `node client_calls.mjs INDEX URL KEY NAME TARGET`: calls every method of the TypeScript client
 * that was compiled to `INDEX`. The other arguments and the output are those of `client_calls.py`.
 */

import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";

const [file, url, apiKey, name, target] = process.argv.slice(2);
const { Client, Found, NotFound, Rows, Traversal, isPath } = await import(file);

const PATIENCE_MS = 120_000;
const ADA = { label: "Person", key: { name: "Ada" } };
const BOB = { label: "Person", key: { name: "Bob" } };
const uncalled = new Set();

for (const owner of [Client, Rows, Found, Traversal]) {
  for (const member of Object.getOwnPropertyNames(owner.prototype)) {
    if (member !== "constructor") uncalled.add(`${owner.name}.${member}`);
  }
}

/** Records the members that this program uses, but not those that the client uses itself. */
function recorded(object) {
  if (!(object instanceof Client || object instanceof Rows)) return object;
  return new Proxy(object, {
    get(_, member) {
      for (const owner of [object.constructor, Rows]) {
        if (object instanceof owner) uncalled.delete(`${owner.name}.${String(member)}`);
      }
      const value = object[member];
      return typeof value === "function"
        ? (...given) => recorded(value.apply(object, given))
        : value;
    },
  });
}

const connect = (database, credentials = { apiKey }) =>
  recorded(new Client(url, { database, ...credentials }));
const [admin, db] = [connect(undefined), connect(name)];

async function until(read, condition) {
  const deadline = Date.now() + PATIENCE_MS;
  while (!condition(await read())) {
    assert(Date.now() < deadline, `timed out waiting for ${condition}`);
    await sleep(50);
  }
}

async function assertRestored(database) {
  const copy = connect(database);
  await until(copy.restoring, ({ state }) => state === "done");
  assert.deepEqual(await copy.getNode(ADA), await db.getNode(ADA));
}

/** They run in the order of their definitions, and build on each other. */
const scenarios = {
  async databases() {
    assert.equal((await admin.createDatabase(name, { partitionCount: 2 })).partition_count, 2);
    await admin.createDatabase(`${name}-dropped`);
    await admin.dropDatabase(`${name}-dropped`);
    assert((await admin.databases()).some((database) => database.name === name));
    assert((await admin.status()).cluster_id);
  },

  async indexes() {
    assert((await db.createIndex("Person", "name", { unique: true })).unique);
    await db.createIndex("Person", "age");
    await db.dropIndex("Person", "age");
    await db.cypher("CREATE FULLTEXT INDEX names FOR (n:Person) ON EACH [n.name]");
    await until(
      db.indexes,
      (indexes) => indexes.map(({ state }) => state).join() === "ready,ready",
    );
  },

  async writes() {
    const ada = await db.createNode("Person", { name: "Ada", photo: Uint8Array.of(0) });
    await db.updateNode(ada.cid, { age: 36 }, { ifVersion: ada.version });
    assert((await db.mergeNode("Person", BOB.key, {}, { onCreate: { age: 7 } })).created);
    const edge = await db.createEdge("KNOWS", ADA, BOB);
    await db.updateEdge(edge.cid, { since: 1843 }, { source: ada.cid });
    assert.deepEqual((await db.getEdge(edge.cid)).properties, { since: 1843 });
    await db.deleteEdge((await db.mergeEdge("LIKES", ADA, BOB)).cid);
    const draft = { op: "create_node", labels: ["Draft"] };
    await db.deleteNode((await db.write(draft)).cid, { detach: true });
    assert.equal((await db.transact([draft, draft])).length, 2);
    const written = [];
    for await (const outcome of db.writeMany([draft, draft])) written.push(typeof outcome.cid);
    assert.deepEqual(written, ["string", "string"]);
    assert(db.session > ada.timestamp);
  },

  async reads() {
    const ada = await db.getNode(ADA);
    assert.deepEqual(ada.properties, { name: "Ada", photo: Uint8Array.of(0), age: 36 });
    assert.deepEqual(await db.getMany([ada.cid]), [ada]);
    assert.deepEqual(await db.query({ kind: "get", cids: [ADA] }), [ada]);
    const [, first] = await db.history(ada.cid);
    assert.deepEqual(await db.using({ asOf: first.timestamp }).getNode(ada.cid), first.entity);
    assert.equal((await db.shortestPath(ADA, BOB)).length, 1);
    assert.deepEqual((await db.search("names", { text: "ada" }))[0].entity, ada);
    await assert.rejects(db.getNode({ label: "Person", key: { name: "Nobody" } }), NotFound);
  },

  async rows() {
    const where = { property: "age", op: "gt", value: 18 };
    const found = db.findNodes("Person", { where, orderBy: "name" });
    const traversal = db.traverse(ADA, { edgeLabels: "KNOWS" });
    for (const rows of [
      found,
      traversal,
      db.edges(ADA),
      db.findEdges("KNOWS"),
      traversal.edges(),
    ]) {
      assert.deepEqual(await rows.all(), [await rows.first()]);
      assert.deepEqual(await rows.page(), await rows.all());
    }
    assert.deepEqual([await found.count(), await traversal.count()], [1, 1]);
    assert.equal((await found.countBy("name"))[0].count, 1);
    assert.equal((await traversal.graph()).nodes.length, 2);
  },

  async statements() {
    const [{ a, p }] = await db.cypher("MATCH p = (a {name: $name})-->() RETURN a, p", ADA.key);
    assert.deepEqual(a, await db.getNode(ADA));
    assert(isPath(p));
    const { plan, notifications } = await db.cypher("PROFILE MATCH (n:Absent) RETURN n");
    assert(plan && notifications.length);
    assert((await db.statementStatistics()).statements.length);
    assert.deepEqual((await db.resetStatementStatistics()).unreachable, []);
  },

  async transactions() {
    await db.request("POST", "/v1/cypher/transactions", { body: {} });
    const [{ id }] = (await db.runningTransactions()).transactions;
    assert.equal((await db.terminateTransaction(id)).id, id);
  },

  async events() {
    const since = db.session;
    const { cid } = await db.createNode("Seen");
    for await (const event of db.events({ since, labels: "Seen", include: "entity" })) {
      if (event.op) return assert.equal(event.entity.cid, cid);
    }
    assert.fail("the events ended");
  },

  async backups() {
    const job = await admin.backUp(target, { full: true, share: 1, databases: [name] });
    const isDone = ({ id, backups }) => id === job.id && backups[0].state === "done";
    await until(admin.backupJobs, (jobs) => jobs.some(isDone));
    await admin.stopBackupJob(job.id);
    await connect(`${name}-restored`).restore(target, { sourceDatabase: name });
    await assertRestored(`${name}-restored`);
  },

  async clones() {
    if (!("cloneDatabase" in admin)) return;
    await admin.cloneDatabase(name, `${name}-clone`);
    await assertRestored(`${name}-clone`);
  },

  async passwords() {
    await admin.cypher(`CREATE USER \`${name}\` SET PASSWORD 'first password'`);
    const user = connect(undefined, { user: name, password: "first password" });
    await user.changePassword("second password");
    assert.deepEqual(await user.cypher("SHOW CURRENT USER YIELD user"), [{ user: name }]);
  },
};

const errors = {};
for (const [scenario, run] of Object.entries(scenarios)) {
  try {
    await run();
  } catch (error) {
    console.error(error);
    errors[scenario] = `${error.name}: ${error.message}`;
  }
}
console.log(JSON.stringify({ file, uncalled: [...uncalled], errors }));
