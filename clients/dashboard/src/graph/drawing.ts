/**
 * State of the graph view: the displayed nodes and edges, their database, and the selection.
 *
 * A clone has the CIDs of its original, so every change names its database. One for another database
 * than the displayed one, such as a late response, is ignored.
 */

import { batch, computed, signal } from "@preact/signals";
import type { Change, Edge, Entity, Graph, Node } from "kotoba-client";
import { pageDatabase } from "../client.js";
import { isEdge } from "./names.js";

/** The maximum number of nodes to draw. More would be illegible. */
export const DRAWN_MAX = 2_000;

export interface Drawing {
  readonly nodes: ReadonlyMap<string, Node>;
  readonly edges: ReadonlyMap<string, Edge>;
  /** A new value triggers a full layout. Otherwise existing nodes keep their positions. */
  readonly edition: number;
}

export const drawing = signal<Drawing>({ nodes: new Map(), edges: new Map(), edition: 0 });
export const drawnDatabase = signal(pageDatabase);
/** The CID of the selected node or edge. */
export const selected = signal<string>();

export const selectedEntity = computed<Entity | undefined>(() => {
  const { nodes, edges } = drawing.value;
  const cid = selected.value ?? "";
  return nodes.get(cid) ?? edges.get(cid);
});

export function drawingOf(graph: Graph, edition: number): Drawing {
  const nodes = byCid(graph.nodes.slice(0, DRAWN_MAX));
  return { nodes, edges: within(nodes, graph.edges), edition };
}

/** Replaces the displayed graph. The selection is kept if it is still present. */
export function draw(database: string, graph: Graph): void {
  batch(() => {
    drawing.value = drawingOf(graph, drawing.peek().edition + 1);
    if (!isDrawn(database) || selectedEntity.peek() === undefined) selected.value = undefined;
    drawnDatabase.value = database;
  });
}

export function isDrawn(database: string): boolean {
  return database === drawnDatabase.peek();
}

/** Adds to the displayed graph without moving existing nodes. */
export function extend(database: string, graph: Graph): void {
  if (!isDrawn(database)) return;
  const known = drawing.peek();
  const nodes = new Map([...known.nodes, ...byCid(graph.nodes)].slice(0, DRAWN_MAX));
  const edges = within(nodes, [...known.edges.values(), ...graph.edges]);
  drawing.value = { nodes, edges, edition: known.edition };
}

export function remove(database: string, cid: string): void {
  if (!isDrawn(database)) return;
  const { nodes, edges, edition } = drawing.peek();
  const left = new Map([...nodes].filter(([one]) => one !== cid));
  const joining = [...edges.values()].filter((edge) => edge.cid !== cid);
  drawing.value = { nodes: left, edges: within(left, joining), edition };
  if (selected.peek() === cid) selected.value = undefined;
}

/** Replaces a displayed entity with its current version. */
export function renew(database: string, entity: Entity): void {
  if (!isDrawn(database)) return;
  const { nodes, edges, edition } = drawing.peek();
  drawing.value = isEdge(entity)
    ? { nodes, edges: new Map(edges).set(entity.cid, entity), edition }
    : { nodes: new Map(nodes).set(entity.cid, entity), edges, edition };
}

/** Applies changefeed events to the displayed graph, including new edges between its nodes. */
export function follow(database: string, changes: readonly Change[]): void {
  if (!isDrawn(database)) return;
  const known = drawing.peek();
  const joining = changes.flatMap(({ op, entity }) =>
    op === "create_edge" && entity && isEdge(entity) ? [entity] : [],
  );
  const added = within(known.nodes, joining);
  const own = changes.filter(
    ({ cid }) => known.nodes.has(cid) || known.edges.has(cid) || added.has(cid),
  );
  if (!own.length) return;
  const nodes = new Map(known.nodes);
  const edges = new Map(known.edges);
  for (const { cid, entity } of own) {
    if (entity === undefined) {
      nodes.delete(cid);
      edges.delete(cid);
    } else if (isEdge(entity)) edges.set(cid, entity);
    else nodes.set(cid, entity);
  }
  drawing.value = { nodes, edges: within(nodes, [...edges.values()]), edition: known.edition };
  if (selectedEntity.peek() === undefined) selected.value = undefined;
}

function byCid<One extends Entity>(entities: readonly One[]): Map<string, One> {
  return new Map(entities.map((one) => [one.cid, one]));
}

/** Returns the edges that have both end nodes in `nodes`. */
function within(nodes: ReadonlyMap<string, Node>, edges: readonly Edge[]): Map<string, Edge> {
  return byCid(edges.filter((edge) => nodes.has(edge.source_cid) && nodes.has(edge.target_cid)));
}
