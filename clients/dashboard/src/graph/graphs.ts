/** Completes the nodes and edges of a result to a graph that can be drawn. */

import { type Edge, type Entity, type Graph, type Node, Timeout } from "kotoba-client";
import { clientOf } from "../client.js";
import { number } from "../parts.js";
import { OWN } from "../statements/own.js";
import { DRAWN_MAX } from "./drawing.js";
import { isEdge, isVirtual } from "./names.js";
import { jsonOrCypher, visibleNodes } from "./restricted.js";

const EDGES_MAX = 5_000;
const TIMEOUT_MS = 10_000;

/** A graph, with the reason if some of its edges are missing. */
export type Completed = Graph & { readonly warning?: string | undefined };

/** Adds the end nodes of the edges, or, if there are no edges, the edges between the nodes. */
export async function graphOf(database: string, entities: readonly Entity[]): Promise<Completed> {
  const edges = entities.filter(isEdge);
  const nodes = entities.filter((one): one is Node => !isEdge(one)).slice(0, DRAWN_MAX);
  if (!edges.length) return { nodes, ...(await edgesBetween(database, nodes, nodes)) };
  const have = new Set(nodes.map(({ cid }) => cid));
  const ends = new Set(edges.flatMap(({ source_cid, target_cid }) => [source_cid, target_cid]));
  const missing = [...ends].filter((cid) => !have.has(cid)).slice(0, DRAWN_MAX - nodes.length);
  if (!missing.length) return { nodes, edges };
  const fetched = await jsonOrCypher(
    database,
    async () => (await clientOf(database).getMany(missing)) as Node[],
    () => visibleNodes(database, missing),
  );
  return { nodes: [...nodes, ...fetched], edges };
}

/** Returns the edges that join one of `some` with one of `all`. */
export async function edgesBetween(
  database: string,
  some: readonly Node[],
  all: readonly Node[],
): Promise<Omit<Completed, "nodes">> {
  if (some.every(isVirtual)) return { edges: [] };
  const cidsOf = (nodes: readonly Node[]): string[] => nodes.map(({ cid }) => cid);
  try {
    const rows = await clientOf(database)
      .using({ timeoutMs: TIMEOUT_MS })
      .cypher<{ r: Edge }>(
        `MATCH (a)-[r]-${some === all ? ">" : ""}(b)
       WHERE elementId(a) IN $some AND elementId(b) IN $all
       RETURN r, ${OWN} LIMIT ${EDGES_MAX + 1}`,
        { some: cidsOf(some), all: cidsOf(all) },
      );
    const edges = rows.slice(0, EDGES_MAX).map(({ r }) => r);
    if (rows.length <= EDGES_MAX) return { edges };
    return {
      edges,
      warning: `Only ${number(edges.length)} of the relationships between these nodes are drawn.`,
    };
  } catch (error) {
    if (!(error instanceof Timeout)) throw error;
    return { edges: [], warning: "Finding the relationships between these nodes took too long." };
  }
}
