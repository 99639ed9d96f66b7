/** Adds nodes to the graph view without a statement: neighbours and search hits. */

import { batch } from "@preact/signals";
import type { Direction, Entity, Graph, Node } from "kotoba-client";
import { clientOf, pageDatabase } from "../client.js";
import { result, results, view } from "../query/state.js";
import { goTo } from "../route.js";
import { draw, drawing, drawnDatabase, extend, isDrawn, selected } from "./drawing.js";
import { edgesBetween, graphOf } from "./graphs.js";
import { isEdge, isVirtual } from "./names.js";
import { jsonOrCypher, visibleNeighbours } from "./restricted.js";

/** The maximum number of neighbours that a double click adds. */
const NEIGHBOURS_MAX = 60;

/** Adds a node's neighbours, optionally only those of one relationship type and direction. */
export async function expand(
  cid: string,
  { label, direction = "both" }: { readonly label?: string; readonly direction?: Direction } = {},
): Promise<void> {
  const node = drawing.peek().nodes.get(cid);
  if (node === undefined || isVirtual(node)) return;
  const database = drawnDatabase.peek();
  const hop = { direction, edgeLabels: label, limit: NEIGHBOURS_MAX };
  const { nodes, edges } = await jsonOrCypher(
    database,
    () => clientOf(database).traverse(cid, hop).graph(),
    () => visibleNeighbours(database, cid, hop),
  );
  await add(database, nodes, edges);
}

/** Adds a node or an edge of the page's database, and selects it. Another's result is closed. */
export async function reveal(entity: Entity): Promise<void> {
  if (!isDrawn(pageDatabase))
    batch(() => {
      results.value = [];
      result.value = undefined;
      draw(pageDatabase, { nodes: [], edges: [] });
    });
  if (isEdge(entity)) extend(pageDatabase, await graphOf(pageDatabase, [entity]));
  else await add(pageDatabase, [entity], []);
  if (!isDrawn(pageDatabase)) return;
  batch(() => {
    goTo("graph");
    view.value = "graph";
    selected.value = entity.cid;
  });
}

/** Also adds the edges that join the new nodes with the drawn ones. */
async function add(database: string, nodes: Node[], edges: Graph["edges"]): Promise<void> {
  const drawn = drawing.peek().nodes;
  const added = nodes.filter(({ cid }) => !drawn.has(cid));
  const joining = await edgesBetween(database, added, [...drawn.values(), ...added]);
  extend(database, { nodes, edges: [...edges, ...joining.edges] });
}
