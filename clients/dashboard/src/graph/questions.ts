/** Initial query and suggested queries, built from the labels and nodes in the graph. */

import { signal } from "@preact/signals";
import type { Node, NodeRef } from "kotoba-client";
import { client } from "../client.js";
import { ask, question, text } from "./asking.js";
import { countAll, edgeLabels, edgeTotal, indexes, isEmpty, nodeTotal } from "./contents.js";
import { type Drawing, drawing, selected } from "./drawing.js";
import { lineOf } from "./json.js";
import { drawPlainly } from "./looks.js";
import { nameOf } from "./names.js";

export interface Question {
  readonly words: string;
  readonly query: object;
}

/** A graph with at most this many nodes is shown in full. */
const WHOLE_MAX = 60;
/** Edge labels with more edges than this are not considered for the initial view. */
const GROUPED_MAX = 10_000;
/** The preferred degree of the node at the centre of the initial view. */
const FRIENDS = 14;
const SAMPLE = 60;
const LOOK_MS = 2_000;
const FIRST_WRITE = '{"op": "create_node", "labels": ["Person"], "properties": {"name": "Ada"}}';

export const questions = signal<readonly Question[]>([]);

/**
 * Shows the initial view, and refreshes it whenever the node or edge count doubles, as during a
 * first import. Stops once the user edits the query or selects something.
 */
export async function beginByItself(): Promise<void> {
  let [own, before] = ["", { nodes: -1, edges: -1 }];
  while (text.peek() === own && selected.peek() === undefined) {
    const now = { nodes: nodeTotal.peek() ?? 0, edges: edgeTotal.peek() ?? 0 };
    if (now.nodes > 2 * before.nodes || now.edges > 2 * before.edges) {
      if (before.nodes >= 0) await countAll(); // indexes may have been created since
      if (text.peek() !== own) return;
      own = await begin();
      before = now;
    }
    await new Promise((resolve) => setTimeout(resolve, LOOK_MS));
  }
}

/** Shows the initial view and builds the suggestions. Returns the query text. */
export async function begin(): Promise<string> {
  if (isEmpty.peek()) {
    text.value = FIRST_WRITE;
    question.value = "Make a first node";
    return FIRST_WRITE;
  }
  const before = text.peek();
  const [label] = edgeLabels.peek() ?? [];
  const isSmall = (nodeTotal.peek() ?? 0) <= WHOLE_MAX || label === undefined;
  const centre = isSmall ? undefined : await findCentre();
  if (centre !== undefined) drawPlainly(centre.label);
  const [query, words] =
    centre === undefined
      ? [{ kind: "find_nodes", limit: WHOLE_MAX }, "What is in it?"]
      : [aroundQuery(centre.node, centre.label), `What is around ${nameOf(centre.node)}?`];
  // The user may have entered a query in the meantime.
  if (text.peek() === before) await ask(query, words);
  questions.value = [
    ...pathQuestion(drawing.peek()),
    ...countQuestion(centre?.label ?? label?.[0]),
  ];
  return lineOf(query);
}

/** Shows a sample of the nodes with this label, and the edges between them. */
export function askForNodes(label: string): Promise<void> {
  return ask({ kind: "find_nodes", labels: [label], limit: SAMPLE }, `Some of ${label}`);
}

export function askForEdges(label: string): Promise<void> {
  return ask({ kind: "find_edges", label, limit: SAMPLE }, `Some of ${label}`);
}

/** Refers to a node by a unique key if it has one, which is more readable than a CID. */
export function referenceTo(node: Node): NodeRef {
  for (const { label, properties, unique, state } of indexes.peek()) {
    if (!unique || state !== "ready" || !node.labels.includes(label)) continue;
    const key = properties.map((name) => [name, node.properties[name]] as const);
    if (key.every(([, value]) => value !== undefined))
      return { label, key: Object.fromEntries(key) as never };
  }
  return node.cid;
}

function aroundQuery(node: Node, label: string): object {
  return {
    kind: "traverse",
    start: [referenceTo(node)],
    direction: "both",
    edge_labels: [label],
    max_depth: 2,
    return: "graph",
    limit: 45,
  };
}

/** Picks a node of moderate degree, using the edge label with the most edges per target. */
async function findCentre(): Promise<{ node: Node; label: string } | undefined> {
  const candidates = (edgeLabels.peek() ?? [])
    .filter(([, count]) => count <= GROUPED_MAX)
    .slice(0, 4);
  const grouped = await Promise.all(candidates.map(groupsOf));
  const [best] = grouped
    .filter(({ groups }) => groups.length)
    .sort((a, b) => b.density - a.density);
  const target = best?.groups.find(({ count }) => count <= FRIENDS) ?? best?.groups.at(-1);
  if (best === undefined || target === undefined) return undefined;
  const [node] = await client.getMany([String(target.group)]);
  return node === undefined ? undefined : { node: node as Node, label: best.label };
}

async function groupsOf([label, count]: readonly [string, number]) {
  const groups = await client.query({ kind: "count", of: "edges", label, group_by: "@target" });
  return { label, groups, density: count / groups.length };
}

function countQuestion(label: string | undefined): Question[] {
  if (label === undefined) return [];
  const query = { kind: "count", of: "edges", label, group_by: "@target" };
  return [{ words: `Where do most ${label} lead?`, query }];
}

/** Suggests a shortest path between the two displayed nodes that are farthest apart. */
function pathQuestion({ nodes, edges }: Drawing): Question[] {
  const next = new Map<string, string[]>();
  for (const { source_cid, target_cid } of edges.values()) {
    next.set(source_cid, [...(next.get(source_cid) ?? []), target_cid]);
  }
  let farthest = { steps: 1, source: "", target: "" };
  for (const source of next.keys()) {
    const { steps, target } = walk(source, next);
    if (steps > farthest.steps) farthest = { steps, source, target };
  }
  const source = nodes.get(farthest.source);
  const target = nodes.get(farthest.target);
  if (source === undefined || target === undefined) return [];
  return [
    {
      words: `How does ${nameOf(source)} reach ${nameOf(target)}?`,
      query: { kind: "shortest_path", source: referenceTo(source), target: referenceTo(target) },
    },
  ];
}

/** Returns the last node that a breadth-first search reaches, and its distance. */
function walk(
  source: string,
  next: ReadonlyMap<string, readonly string[]>,
): { steps: number; target: string } {
  const steps = new Map([[source, 0]]);
  let last = source;
  for (const cid of steps.keys()) {
    last = cid;
    for (const other of next.get(cid) ?? []) {
      if (!steps.has(other)) steps.set(other, (steps.get(cid) ?? 0) + 1);
    }
  }
  return { steps: steps.get(last) ?? 0, target: last };
}
