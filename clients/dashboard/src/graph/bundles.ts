/** Bundles of parallel edges: those with the same type, source and target. */

import type { Edge } from "kotoba-client";

export type Bundle = readonly [Edge, ...Edge[]];

export function bundlesOf(edges: Iterable<Edge>): Bundle[] {
  const bundles = new Map<string, [Edge, ...Edge[]]>();
  for (const edge of edges) {
    const bundle = bundles.get(keyOf(edge));
    if (bundle) bundle.push(edge);
    else bundles.set(keyOf(edge), [edge]);
  }
  return [...bundles.values()];
}

/** Returns the bundle of `edge`, including itself. */
export function parallelTo(edge: Edge, edges: Iterable<Edge>): Edge[] {
  const key = keyOf(edge);
  return [...edges].filter((other) => keyOf(other) === key);
}

function keyOf({ source_cid, target_cid, label }: Edge): string {
  return `${source_cid} ${target_cid} ${label}`;
}
