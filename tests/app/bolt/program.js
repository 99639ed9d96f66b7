// What a program does with Neo4j's driver for JavaScript. Its arguments: a URL and a password.

import assert from "node:assert/strict";
import neo4j from "neo4j-driver";

const [url, password] = process.argv.slice(1);
const driver = neo4j.driver(url, neo4j.auth.basic("neo4j", password));

const born = new neo4j.types.Date(1815, 12, 10);
const { records, summary } = await driver.executeQuery(
  "CREATE p = (:Poet {name: $name, born: $born})-[:WROTE]->(:Note {lines: $lines}) RETURN p",
  { name: "Ada", born, lines: neo4j.int("9007199254740993") },
);
const { start, end, segments } = records[0].get("p");
assert.equal(start.properties.born.toString(), "1815-12-10");
assert.equal(end.properties.lines.toString(), "9007199254740993");
assert.equal(segments[0].relationship.startNodeElementId, start.elementId);
assert.equal(summary.counters.updates().nodesCreated, 2);

const embedding = neo4j.vector(Float32Array.of(0.5, -2));
const id = neo4j.uuid("550e8400-e29b-41d4-a716-446655440000");
const typed = await driver.executeQuery(
  `CREATE (c:Chunk {embedding: $embedding, id: $id})
   RETURN c, c.embedding = vector([0.5, -2], 2, FLOAT32) AND c.id = uuid('${id}') AS equal`,
  { embedding, id },
);
const chunk = typed.records[0].get("c").properties;
assert.equal(typed.records[0].get("equal"), true);
assert.deepEqual(chunk.embedding.asTypedArray(), Float32Array.of(0.5, -2));
assert.ok(neo4j.isUUID(chunk.id) && chunk.id.toString() === id.toString());

const session = driver.session({ fetchSize: 100 });
await session.executeWrite(async (transaction) => {
  await transaction.run("MATCH (p:Poet) SET p.seen = datetime('2026-07-01T12:00[Europe/Berlin]')");
  const seen = await transaction.run("MATCH (p:Poet) RETURN p.seen");
  assert.equal(seen.records[0].get(0).toStandardDate().toISOString(), "2026-07-01T10:00:00.000Z");
});
let sum = 0;
for await (const record of session.run("UNWIND range(1, 1000) AS n RETURN n")) {
  sum += record.get("n").toNumber();
}
assert.equal(sum, 500_500);
await assert.rejects(session.run("RETURN m"), { code: "Neo.ClientError.Statement.SyntaxError" });
assert.ok((await session.run("PROFILE MATCH (p:Poet) RETURN p")).summary.profile.operatorType);
await session.close();
await driver.close();

const native = neo4j.driver(url, neo4j.auth.basic("neo4j", password), {
  disableLosslessIntegers: true,
});
assert.ok(await native.verifyAuthentication());
const poet = (await native.executeQuery("MATCH (p:Poet) RETURN p")).records[0].get("p");
assert.ok(Number.isSafeInteger(poet.identity));
const found = await native.executeQuery("MATCH (n) WHERE id(n) = $id RETURN id(n)", {
  id: poet.identity,
});
assert.equal(found.records[0].get(0), poet.identity);
await native.close();
