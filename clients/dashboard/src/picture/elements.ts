/** Cytoscape data of nodes and edges. */

import type { Edge, Node } from "kotoba-client";
import { dashesOf, lookOf } from "../graph/looks.js";
import { nameOf } from "../graph/names.js";
import { faint } from "../theme.js";

const CAPTION_CHARACTERS_MAX = 34;

export function degreesOf(edges: ReadonlyMap<string, Edge>): Map<string, number> {
  const degrees = new Map<string, number>();
  for (const { source_cid, target_cid } of edges.values()) {
    for (const cid of [source_cid, target_cid]) degrees.set(cid, (degrees.get(cid) ?? 0) + 1);
  }
  return degrees;
}

/** A node grows with its degree, and shrinks with the `total` number of nodes. */
export function nodeData(node: Node, degree: number, total: number) {
  const { colour, shape } = lookOf(node.labels[0]);
  return {
    id: node.cid,
    name: shortened(nameOf(node)),
    colour,
    faint: faint(colour),
    shape,
    size: Math.max(7, 26 - 3 * Math.log(total)) + 2.2 * Math.sqrt(Math.min(degree, 30)),
  };
}

export function edgeData({ cid, label, source_cid, target_cid }: Edge) {
  const dashes = dashesOf(label);
  return {
    id: cid,
    name: shortened(label),
    source: source_cid,
    target: target_cid,
    line: dashes.length ? "dashed" : "solid",
    dashes: dashes.length ? [...dashes] : [1, 0],
  };
}

function shortened(text: string): string {
  const characters = [...text.slice(0, 4 * CAPTION_CHARACTERS_MAX)];
  if (characters.length <= CAPTION_CHARACTERS_MAX) return text;
  return `${characters.slice(0, CAPTION_CHARACTERS_MAX - 1).join("")}…`;
}
