/** Reads for a restricted user, who sees only a part of the graph, and only through Cypher. */

import { signal } from "@preact/signals";
import { type Direction, type Edge, Forbidden, type Graph, type Node } from "kotoba-client";
import { clientOf } from "../client.js";
import { quoted } from "../cypher/quoting.js";
import { OWN } from "../statements/own.js";

/** The databases in which the user has turned out to be restricted. */
export const restricted = signal<ReadonlySet<string>>(new Set());

/** Reads with the JSON API, or else with Cypher. A refusal is audited, so it is not repeated. */
export async function jsonOrCypher<Value>(
  database: string,
  withJson: () => Promise<Value>,
  withCypher: () => Promise<Value>,
): Promise<Value> {
  if (restricted.peek().has(database)) return withCypher();
  try {
    return await withJson();
  } catch (refusal) {
    if (!(refusal instanceof Forbidden)) throw refusal;
    const value = await withCypher().catch((error: unknown) => {
      throw error instanceof Forbidden ? refusal : error; // the user may read nothing
    });
    restricted.value = new Set([...restricted.peek(), database]);
    return value;
  }
}

export type CountRows = readonly { readonly group: unknown; readonly count: number }[];

/** The number of nodes by label, of edges by type, and of all nodes. */
export type Census = readonly [CountRows, CountRows, readonly { readonly count: number }[]];

export function visibleCounts(database: string): Promise<Census> {
  const count = (clauses: string, group: string): Promise<CountRows> =>
    clientOf(database).cypher<CountRows[number]>(
      `${clauses} RETURN ${group} AS group, count(*) AS count, ${OWN}`,
    );
  return Promise.all([
    count("MATCH (n) UNWIND labels(n) AS label", "label"),
    count("MATCH ()-[r]->()", "type(r)"),
    count("MATCH (n)", "null"),
  ]);
}

export async function visibleSample(
  database: string,
  label: string,
  limit: number,
): Promise<Node[]> {
  const statement = `MATCH (n:${quoted(label)}) RETURN n, ${OWN} LIMIT ${limit}`;
  return (await clientOf(database).cypher<{ n: Node }>(statement)).map(({ n }) => n);
}

export async function visibleNodes(database: string, cids: string[]): Promise<Node[]> {
  const statement = `MATCH (n) WHERE elementId(n) IN $cids RETURN n, ${OWN}`;
  return (await clientOf(database).cypher<{ n: Node }>(statement, { cids })).map(({ n }) => n);
}

export async function visibleNeighbours(
  database: string,
  cid: string,
  { edgeLabels, direction, limit }: { edgeLabels?: string; direction: Direction; limit: number },
): Promise<Graph> {
  const edge = edgeLabels === undefined ? "-[r]-" : `-[r:${quoted(edgeLabels)}]-`;
  const hop = { in: `<${edge}`, out: `${edge}>`, both: edge }[direction];
  const rows = await clientOf(database).cypher<{ r: Edge; m: Node }>(
    `MATCH (n)${hop}(m) WHERE elementId(n) = $cid RETURN r, m, ${OWN} LIMIT ${limit}`,
    { cid },
  );
  return { nodes: rows.map(({ m }) => m), edges: rows.map(({ r }) => r) };
}
