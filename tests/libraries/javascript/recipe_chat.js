// LangChain.js: graph documents, question answering, vector and hybrid search, and chat history.

import assert from "node:assert/strict";

import { GraphCypherQAChain } from "@langchain/community/chains/graph_qa/cypher";
import { GraphDocument, Node, Relationship } from "@langchain/community/graphs/document";
import { Neo4jGraph } from "@langchain/community/graphs/neo4j_graph";
import { Neo4jChatMessageHistory } from "@langchain/community/stores/message/neo4j";
import { Neo4jVectorStore } from "@langchain/community/vectorstores/neo4j_vector";
import { Document } from "@langchain/core/documents";
import { AIMessage, HumanMessage } from "@langchain/core/messages";
import { FakeListChatModel } from "@langchain/core/utils/testing";

import { login, query } from "./kitchen.js";

const RECIPES = {
  Pesto: "Pound basil with garlic and oil",
  Risotto: "Stir rice with stock and butter",
  Shortbread: "Rub butter into flour and sugar",
};
const INGREDIENTS = ["basil", "garlic", "rice", "stock", "butter", "flour", "sugar"];

/** Marks the ingredients of a text. A constant component keeps the cosine defined. */
const embed = (text) => [0.1, ...INGREDIENTS.map((name) => Number(text.includes(name)))];
const embeddings = {
  embedQuery: async (text) => embed(text),
  embedDocuments: async (texts) => texts.map(embed),
};

const graph = await Neo4jGraph.initialize({ ...login, enhancedSchema: true });
const risotto = new Node({
  id: "Risotto",
  type: "Dish",
  properties: { minutes: 35, method: RECIPES.Risotto },
});
const butter = new Node({ id: "butter", type: "Ingredient" });
const extracted = new GraphDocument({
  nodes: [risotto, butter],
  relationships: [
    new Relationship({ source: risotto, target: butter, type: "USES", properties: { grams: 40 } }),
  ],
  source: new Document({ pageContent: RECIPES.Risotto }),
});
for (let round = 0; round < 2; round++) {
  await graph.addGraphDocuments([extracted], { baseEntityLabel: true, includeSource: true });
}
assert.deepEqual(await query("MATCH (:Document)-[:MENTIONS]->(n) RETURN n.id ORDER BY n.id"), [
  ["Risotto"],
  ["butter"],
]);
await graph.refreshSchema();
assert.match(graph.getSchema(), /Dish\W+USES\W+Ingredient/);
assert.match(graph.getSchema(), /minutes/);

const llm = new FakeListChatModel({
  responses: ["MATCH (d:Dish)-[:USES]->({id: 'butter'}) RETURN d.id AS dish"],
});
const chain = GraphCypherQAChain.fromLLM({ llm, graph, returnDirect: true });
assert.deepEqual((await chain.invoke({ query: "Which dishes use butter?" })).result, [{ dish: "Risotto" }]);
await graph.close();

const names = (documents) => documents.map((document) => document.metadata.name);
const recipes = Object.entries(RECIPES).map(
  ([name, pageContent]) => new Document({ pageContent, metadata: { name, letters: name.length } }),
);
const store = await Neo4jVectorStore.fromDocuments(recipes, embeddings, login);
assert.deepEqual(names(await store.similaritySearch("butter and rice", 2)), ["Risotto", "Shortbread"]);
const filter = { letters: { $gt: 7 } };
assert.deepEqual(names(await store.similaritySearch("butter and rice", 2, { filter })), ["Shortbread"]);
await store.close();

const reopened = await Neo4jVectorStore.fromExistingIndex(embeddings, { ...login, indexName: "vector" });
assert.deepEqual(names(await reopened.asRetriever(1).invoke("basil")), ["Pesto"]);
await reopened.close();

const dishes = await Neo4jVectorStore.fromExistingGraph(embeddings, {
  ...login,
  indexName: "dishes",
  nodeLabel: "Dish",
  textNodeProperties: ["method"],
  embeddingNodeProperty: "embedding",
  searchType: "hybrid",
});
const [hit] = await dishes.similaritySearch("Stir", 1);
assert.match(hit.pageContent, /Stir rice/);
await dishes.close();

const history = await Neo4jChatMessageHistory.initialize({ ...login, sessionId: "supper" });
await history.addMessages([new HumanMessage("What is quick?"), new AIMessage("Pesto")]);
assert.deepEqual(
  (await history.getMessages()).map((message) => message.content),
  ["What is quick?", "Pesto"],
);
await history.clear();
assert.deepEqual(await history.getMessages(), []);
await history.close();
