// @neo4j/graphql: nested mutations, filters, pages, aggregates, search and authorization rules.

import assert from "node:assert/strict";

import { Neo4jGraphQL } from "@neo4j/graphql";
import { graphql } from "graphql";

import { connect, query } from "./kitchen.js";

const typeDefs = `
  type Dish
    @node
    @fulltext(indexes: [{ indexName: "methods", queryName: "dishesByMethod", fields: ["method"] }])
    @vector(indexes: [{ indexName: "tastes", queryName: "dishesByTaste", embeddingProperty: "taste" }]) {
    id: ID! @id
    name: String!
    method: String
    minutes: Int
    taste: [Float!]
    origin: Point
    firstServed: DateTime
    createdAt: DateTime! @timestamp(operations: [CREATE])
    ingredients: [Ingredient!]! @relationship(type: "USES", direction: OUT, properties: "Amount")
    grams: Int! @cypher(statement: "MATCH (this)-[u:USES]->() RETURN sum(u.grams) AS g", columnName: "g")
  }
  type Ingredient @node {
    name: String!
    dishes: [Dish!]! @relationship(type: "USES", direction: IN, properties: "Amount")
  }
  type Amount @relationshipProperties {
    grams: Int!
  }
  type Note
    @node
    @authorization(
      filter: [{ operations: [READ], where: { node: { cook: { eq: "$jwt.sub" } } } }]
      validate: [{ operations: [CREATE, UPDATE], where: { node: { cook: { eq: "$jwt.sub" } } } }]
    ) {
    cook: String!
    text: String!
  }
`;

await query("CREATE FULLTEXT INDEX methods FOR (d:Dish) ON EACH [d.method]");
await query("CREATE VECTOR INDEX tastes FOR (d:Dish) ON d.taste");
await query("CALL db.awaitIndexes()");

const driver = connect();
const library = new Neo4jGraphQL({ typeDefs, driver, features: { authorization: { key: "unused" } } });
const schema = await library.getSchema();
await library.checkNeo4jCompat();
await library.assertIndexesAndConstraints();

function send(source, cook) {
  return graphql({ schema, source, contextValue: cook ? { jwt: { sub: cook } } : {} });
}

/** Return the value of the request's only field. */
async function ask(source, cook) {
  const { data, errors } = await send(source, cook);
  assert.ifError(errors?.[0]);
  return JSON.parse(JSON.stringify(Object.values(data)[0]));
}

const created = await ask(`mutation {
  createDishes(input: [
    {
      name: "Risotto", method: "Stir rice with stock", minutes: 35, taste: [1, 0]
      origin: { longitude: 9.19, latitude: 45.46 }, firstServed: "2026-03-01T12:30:00.000Z"
      ingredients: { create: [
        { edge: { grams: 40 }, node: { name: "butter" } }
        { edge: { grams: 300 }, node: { name: "rice" } }
      ] }
    }
    { name: "Shortbread", method: "Rub fat into flour", minutes: 50, taste: [0, 1] }
  ]) { info { nodesCreated relationshipsCreated } dishes { createdAt } }
}`);
assert.deepEqual(created.info, { nodesCreated: 4, relationshipsCreated: 2 });
assert.ok(created.dishes.every((dish) => Date.parse(dish.createdAt) > 0));

const updated = await ask(`mutation {
  updateDishes(
    where: { name: { eq: "Shortbread" } }
    update: {
      minutes: { add: 5 }
      ingredients: { connect: { edge: { grams: 200 }, where: { node: { name: { eq: "butter" } } } } }
    }
  ) { info { relationshipsCreated } dishes { minutes grams } }
}`);
assert.deepEqual(updated, { info: { relationshipsCreated: 1 }, dishes: [{ minutes: 55, grams: 200 }] });

assert.deepEqual(
  await ask(`{
    dishes(where: {
      ingredients: { some: { name: { startsWith: "ri" } } }
      firstServed: { gt: "2026-01-01T00:00:00Z" }
      origin: { distance: { from: { longitude: 9.2, latitude: 45.5 }, lt: 10000 } }
    }) { firstServed origin { latitude } ingredients(sort: { name: DESC }, limit: 1) { name } }
  }`),
  [{ firstServed: "2026-03-01T12:30:00.000Z", origin: { latitude: 45.46 }, ingredients: [{ name: "rice" }] }],
);

const page = (after) =>
  ask(`{
    dishesConnection(first: 1, after: ${JSON.stringify(after)}, sort: { minutes: DESC }) {
      aggregate { count { nodes } node { minutes { average } } }
      edges { node { name } }
      pageInfo { endCursor hasNextPage }
    }
  }`);
const first = await page(null);
const second = await page(first.pageInfo.endCursor);
assert.deepEqual(first.aggregate, { count: { nodes: 2 }, node: { minutes: { average: 45 } } });
assert.deepEqual(
  [first, second].map(({ edges, pageInfo }) => [edges[0].node.name, pageInfo.hasNextPage]),
  [
    ["Shortbread", true],
    ["Risotto", false],
  ],
);

const found = async (search) =>
  (await ask(`{ ${search} { edges { node { name } } } }`)).edges.map(({ node }) => node.name);
assert.deepEqual(await found(`dishesByMethod(phrase: "flour")`), ["Shortbread"]);
assert.deepEqual(await found("dishesByTaste(vector: [0.9, 0.1], sort: { score: DESC })"), [
  "Risotto",
  "Shortbread",
]);

const note = (cook) =>
  `mutation { createNotes(input: { cook: "${cook}", text: "Salt" }) { info { nodesCreated } } }`;
await ask(note("ada"), "ada");
await ask(note("mary"), "mary");
assert.equal((await send(note("ada"), "mary")).errors[0].message, "Forbidden");
assert.equal((await send(note("ada"))).errors[0].message, "Forbidden");
const handOver = `mutation { updateNotes(where: { cook: { eq: "ada" } }, update: { cook: { set: "mary" } }) { notes { cook } } }`;
assert.equal((await send(handOver, "ada")).errors[0].message, "Forbidden");
assert.deepEqual(await ask("{ notes { cook } }", "ada"), [{ cook: "ada" }]);
assert.deepEqual(await query("MATCH (n:Note) RETURN n.cook ORDER BY n.cook"), [["ada"], ["mary"]]);

assert.deepEqual(
  await ask(`mutation {
    deleteDishes(
      where: { name: { eq: "Risotto" } }
      delete: { ingredients: { where: { node: { name: { eq: "rice" } } } } }
    ) { nodesDeleted relationshipsDeleted }
  }`),
  { nodesDeleted: 2, relationshipsDeleted: 2 },
);
await driver.close();
