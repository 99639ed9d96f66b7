/** Converts query results into graphs to draw. */

import type {
  Counted,
  Edge,
  Entity,
  Graph,
  Node,
  PathRow,
  Query,
  Row,
  TraversedEdge,
  TraversedNode,
} from "kotoba-client";
import { client } from "../client.js";
import { DRAWN_MAX } from "./drawing.js";
import { isEdge } from "./names.js";

const EDGES_MAX = 5_000;

/** Returns the graph of a result, or undefined for counts. */
export async function graphOf(query: Query, rows: readonly Row[]): Promise<Graph | undefined> {
  switch (query.kind) {
    case "count":
      return undefined;
    case "shortest_path":
      return (rows as PathRow[])[0] ?? { nodes: [], edges: [] };
    case "traverse":
      if (query.return === "count") return undefined;
      if (query.return === "graph") return (rows as Graph[])[0];
      return graphOfTraversal(query, rows as (TraversedNode | TraversedEdge)[]);
    default:
      return graphOfEntities(rows as Entity[]);
  }
}

async function graphOfTraversal(
  query: Extract<Query, { kind: "traverse" }>,
  rows: readonly (TraversedNode | TraversedEdge)[],
): Promise<Graph> {
  if (!rows.length) return { nodes: [], edges: [] };
  const [graph] = await client.query({ ...query, return: "graph", via: false } as never);
  return graph as unknown as Graph;
}

/** Adds the end nodes of edges and, if `joined`, the edges between the nodes. */
export async function graphOfEntities(
  entities: readonly Entity[],
  { joined = true } = {},
): Promise<Graph> {
  const edges = entities.filter(isEdge);
  const nodes = entities.filter((one): one is Node => !isEdge(one)).slice(0, DRAWN_MAX);
  const have = new Set(nodes.map(({ cid }) => cid));
  const ends = new Set(edges.flatMap(({ source_cid, target_cid }) => [source_cid, target_cid]));
  const missing = [...ends].filter((cid) => !have.has(cid)).slice(0, DRAWN_MAX);
  const all = [...nodes, ...(missing.length ? await client.getMany(missing) : [])] as Node[];
  return { nodes: all, edges: [...edges, ...(joined ? await edgesAmong(nodes, all) : [])] };
}

export async function edgesAmong(nodes: readonly Node[], all: readonly Node[]): Promise<Edge[]> {
  if (!nodes.length || all.length < 2) return [];
  const start = nodes.map(({ cid }) => cid);
  const query = {
    kind: "traverse",
    start,
    direction: "both",
    return: "edges",
    limit: EDGES_MAX,
  } as const;
  const have = new Set(all.map(({ cid }) => cid));
  const found = await client.query<"traverse", "edges">(query);
  return found
    .map(({ edge }) => edge)
    .filter(({ source_cid, target_cid }) => have.has(source_cid) && have.has(target_cid));
}

/** Fetches the nodes of count groups that are CIDs, as with `@source` and `@target`. */
export async function nodesCounted(rows: readonly Row[]): Promise<Node[]> {
  const groups = (rows as Counted[]).slice(0, 1_000).map(({ group }) => String(group ?? ""));
  const cids = groups.filter((group) => /^bafyrei[a-z2-7]{52}$/.test(group));
  return (cids.length ? await client.getMany(cids) : []) as Node[];
}
