/** Node and edge counts per label, kept up to date from the changefeed. */

import { batch, computed, signal } from "@preact/signals";
import type { Change, Index } from "kotoba-client";
import { pageClient, pageDatabase } from "../client.js";
import { introduce } from "./looks.js";
import { inferCaption } from "./names.js";
import {
  type Census,
  type CountRows,
  jsonOrCypher,
  visibleCounts,
  visibleSample,
} from "./restricted.js";

/** How many labels, and nodes per label, are sampled to find the display name property. */
const SAMPLED_LABELS_MAX = 12;
const SAMPLED_NODES = 20;

/** A Map rather than an object, because a label may be named `constructor`. */
type Counts = ReadonlyMap<string, number>;

const nodeCounts = signal<Counts>();
const edgeCounts = signal<Counts>();
export const nodeTotal = signal<number>();
export const indexes = signal<readonly Index[]>([]);

/** Sorted by descending count. Undefined until the first count completes. */
export const nodeLabels = computed(() => sorted(nodeCounts.value));
export const edgeLabels = computed(() => sorted(edgeCounts.value));
export const edgeTotal = computed(() => totalOf(edgeLabels.value));
export const isEmpty = computed(() => nodeTotal.value === 0);

/** Changes received during a count. They are applied after it. */
let waiting: Change[] | undefined;
/** The snapshot timestamp of the counts. Events up to it may still arrive and are ignored. */
let countedAt = "";

export function countAll(): Promise<void> {
  return jsonOrCypher(pageDatabase, countSnapshot, countVisible);
}

async function countSnapshot(): Promise<void> {
  waiting = [];
  try {
    const nodes = await pageClient.query({ kind: "count", of: "nodes", group_by: "@label" });
    const then = pageClient.using({ asOf: nodes.timestamp });
    const [edges, total, declared] = await Promise.all([
      then.query({ kind: "count", of: "edges", group_by: "@label" }),
      then.query({ kind: "count", of: "nodes" }),
      pageClient.indexes(),
      ...[...countsOf(nodes).keys()].slice(0, SAMPLED_LABELS_MAX).map(sampleLabel),
    ]);
    publish([nodes, edges, total], declared);
    countedAt = nodes.timestamp;
    const late = waiting;
    waiting = undefined;
    recount(late);
  } finally {
    waiting = undefined;
  }
}

/** A restricted user gets no changefeed, so these counts need no common snapshot. */
async function countVisible(): Promise<void> {
  const census = await visibleCounts(pageDatabase);
  const labels = [...countsOf(census[0]).keys()].slice(0, SAMPLED_LABELS_MAX);
  await Promise.all(
    labels.map(async (label) =>
      inferCaption(label, await visibleSample(pageDatabase, label, SAMPLED_NODES)),
    ),
  );
  publish(census, []);
}

function publish([nodes, edges, total]: Census, declared: readonly Index[]): void {
  introduce([...countsOf(nodes).keys()], [...countsOf(edges).keys()]);
  batch(() => {
    nodeCounts.value = countsOf(nodes);
    edgeCounts.value = countsOf(edges);
    nodeTotal.value = total[0]?.count ?? 0;
    indexes.value = declared;
  });
}

async function sampleLabel(label: string): Promise<void> {
  inferCaption(label, await pageClient.findNodes([label]).page({ limit: SAMPLED_NODES }));
}

/** Applies creations and deletions. Update events lack the previous labels and are ignored. */
export function recount(changes: readonly Change[]): void {
  if (waiting !== undefined) {
    waiting.push(...changes);
    return;
  }
  const nodes = new Map(nodeCounts.peek());
  const edges = new Map(edgeCounts.peek());
  let total = nodeTotal.peek() ?? 0;
  for (const { op, label, labels, timestamp } of changes) {
    if (timestamp <= countedAt) continue;
    const step = op.startsWith("create") ? 1 : op.startsWith("delete") ? -1 : 0;
    if (op.endsWith("_edge")) add(edges, label ?? "", step);
    else {
      total += step;
      for (const one of labels) add(nodes, one, step);
    }
  }
  batch(() => {
    nodeCounts.value = nodes;
    edgeCounts.value = edges;
    nodeTotal.value = total;
  });
}

export function totalOf(counts?: readonly (readonly [string, number])[]): number | undefined {
  return counts?.reduce((sum, [, count]) => sum + count, 0);
}

function add(counts: Map<string, number>, label: string, step: number): void {
  if (step) counts.set(label, (counts.get(label) ?? 0) + step);
}

export function countsOf(rows: CountRows): Counts {
  return new Map(
    rows.filter(({ group }) => group !== null).map(({ group, count }) => [String(group), count]),
  );
}

export function sorted(counts: Counts | undefined): [string, number][] | undefined {
  if (counts === undefined) return undefined;
  return [...counts]
    .filter(([, count]) => count > 0)
    .sort(([a, m], [b, n]) => n - m || a.localeCompare(b));
}
