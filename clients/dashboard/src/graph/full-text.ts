/** Full-text search across all of the cluster's full-text indexes. */

import type { Client, Entity } from "kotoba-client";
import { quoted } from "./cypher.js";
import { nodeLabels } from "./contents.js";

const HITS_MAX = 50;

/** Returns the best hits of each index, or undefined if there is no full-text index. */
export async function findByText(client: Client, text: string): Promise<Entity[] | undefined> {
  const indexes = await client.cypher<{ name: string; state: string }>(
    "SHOW FULLTEXT INDEXES YIELD name, state",
  );
  if (!indexes.length) return undefined;
  const online = indexes.filter(({ state }) => state === "ONLINE");
  const hits = await Promise.all(
    online.map(({ name }) => client.search(name, { text, limit: HITS_MAX })),
  );
  return [...new Map(hits.flat().map(({ entity }) => [entity.cid, entity])).values()];
}

/** Returns an example statement that creates a full-text index. */
export function indexExample(): string {
  const label = quoted(nodeLabels.value?.[0]?.[0] ?? "Document");
  return `CREATE FULLTEXT INDEX FOR (n:${label}) ON EACH [n.text]`;
}
