/** Only compiled: rows have the type of their query, and mistakes are seen. */

import {
  Client,
  type Counted,
  type Edge,
  type Entity,
  float,
  type Graph,
  type Node,
  type PathRow,
  type TraversedEdge,
  type TraversedNode,
} from "kotoba-client";

interface Person {
  name: string;
  nick?: string;
}

export async function objectsArePlain(client: Client, person: Person): Promise<void> {
  await client.createNode("Person", person);
  await client.createNode("Person", {
    id: 1n,
    photo: new Uint8Array(),
    tags: ["a", 2.5],
    of: { "/": "bafy" },
    home: { "/": { point: { srid: 4326, x: 13.4, y: 52.5 } } },
  });
  await client.createNode("Item", { price: float(3), vector: [1, 2].map(float) });
  await client.write({ op: "create_node", labels: ["Item"], properties: { price: float(3) } });
  // @ts-expect-error: values do not nest
  await client.createNode("Person", { address: { city: "Bern" } });
  // @ts-expect-error: a Date is no value
  await client.updateNode("bafy", { born: new Date() });
}

export async function rowsAreTyped(client: Client): Promise<unknown[]> {
  const ann = { label: "Person", key: { email: "ann@example.org" } };

  const counts: Counted[] = await client.query({ kind: "count", of: "nodes", group_by: "age" });
  const nodes: Node[] = await client.query({ kind: "find_nodes", labels: ["Person"] });
  const edges: Edge[] = await client.query({ kind: "find_edges", label: "KNOWS" });
  const entities: Entity[] = await client.query({ kind: "get", cids: ["bafy", ann] });
  const paths: PathRow[] = await client.query({
    kind: "shortest_path",
    source: ann,
    target: "bafy",
  });
  const reached: TraversedNode[] = await client.query({ kind: "traverse", start: [ann] });
  const followed: TraversedEdge[] = await client.query({
    kind: "traverse",
    start: [ann],
    return: "edges",
  });
  const graphs: Graph[] = await client.query({ kind: "traverse", start: [ann], return: "graph" });

  // @ts-expect-error: counts are no nodes
  const wrong: Node[] = await client.query({ kind: "count" });
  // @ts-expect-error: a count has no limit
  await client.query({ kind: "count", limit: 3 });
  // @ts-expect-error: there is no such comparison
  await client.query({ kind: "find_nodes", where: { property: "age", op: "equals", value: 3 } });

  return [counts, nodes, edges, entities, paths, reached, followed, graphs, wrong];
}
