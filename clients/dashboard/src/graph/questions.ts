/** Questions that run here and now: made from the labels and the nodes that there are. */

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

/** A graph of so many nodes is shown as a whole. */
const WHOLE_MAX = 60;
/** Edges of a label that are looked at for a first picture. */
const GROUPED_MAX = 10_000;
/** A node with so many edges makes a picture that says something. */
const FRIENDS = 14;
const SAMPLE = 60;
const LOOK_MS = 2_000;
const FIRST_WRITE = '{"op": "create_node", "labels": ["Person"], "properties": {"name": "Ada"}}';

export const questions = signal<readonly Question[]>([]);

/**
 * Until somebody asks or selects something: the first picture, and another one each time that the
 * nodes or the edges have doubled, as they do while a first import is under way.
 */
export async function beginByItself(): Promise<void> {
  let [own, before] = ["", { nodes: -1, edges: -1 }];
  while (text.peek() === own && selected.peek() === undefined) {
    const now = { nodes: nodeTotal.peek() ?? 0, edges: edgeTotal.peek() ?? 0 };
    if (now.nodes > 2 * before.nodes || now.edges > 2 * before.edges) {
      if (before.nodes >= 0) await countAll(); // there may be indexes by now
      if (text.peek() !== own) return;
      own = await begin();
      before = now;
    }
    await new Promise((resolve) => setTimeout(resolve, LOOK_MS));
  }
}

/** A first picture, and what else could be asked. Returns the text that it has for the box. */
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
  // Somebody may have been faster.
  if (text.peek() === before) await ask(query, words);
  questions.value = [
    ...pathQuestion(drawing.peek()),
    ...countQuestion(centre?.label ?? label?.[0]),
  ];
  return lineOf(query);
}

/** Some of the nodes with this label, and the edges between them. */
export function askForNodes(label: string): Promise<void> {
  return ask({ kind: "find_nodes", labels: [label], limit: SAMPLE }, `Some of ${label}`);
}

export function askForEdges(label: string): Promise<void> {
  return ask({ kind: "find_edges", label, limit: SAMPLE }, `Some of ${label}`);
}

/** By its own key where it has one, which people can read. */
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

/** A node in the middle of things: of the edges that tie most together, one with some friends. */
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

/** Between the two that are farthest apart in the picture. */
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

/** The last one that is reached, breadth first. */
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
