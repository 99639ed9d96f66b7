/** Cytoscape data of nodes and edges. */

import type { Edge, Node } from "kotoba-client";
import type { Bundle } from "../graph/bundles.js";
import { dashesOf, lookOf } from "../graph/looks.js";
import { nameOf } from "../graph/names.js";
import { number } from "../parts.js";
import { faint } from "../theme.js";
import type { Encoding } from "./encoding.js";

const CAPTION_CHARACTERS_MAX = 34;
const LINE_PX_MAX = 4;
const OPAQUE_LINES_MAX = 150;

export function degreesOf(edges: ReadonlyMap<string, Edge>): Map<string, number> {
  const degrees = new Map<string, number>();
  for (const { source_cid, target_cid } of edges.values()) {
    for (const cid of [source_cid, target_cid]) degrees.set(cid, (degrees.get(cid) ?? 0) + 1);
  }
  return degrees;
}

/** All nodes shrink as their `total` number grows. */
export function nodeData(
  node: Node,
  degree: number,
  total: number,
  { colouring, sizing }: Encoding,
) {
  const look = lookOf(node.labels[0]);
  const colour = colouring?.colourOf(node) ?? look.colour;
  const base = Math.max(7, 26 - 3 * Math.log(total));
  return {
    id: node.cid,
    name: shortened(nameOf(node)),
    colour,
    faint: faint(colour),
    shape: look.shape,
    size: sizing
      ? 0.8 * base + (base + 20) * sizing.shareOf(node)
      : base + 2.2 * Math.sqrt(Math.min(degree, 30)),
  };
}

/** A bundle is drawn as one line, which has the CID of its first edge and grows with their number. */
export function edgeData(bundle: Bundle, showsType: boolean, opacity: number) {
  const [{ cid, label, source_cid, target_cid }] = bundle;
  const dashes = dashesOf(label);
  const count = bundle.length > 1 ? `×${number(bundle.length)}` : "";
  return {
    id: cid,
    name: showsType ? `${shortened(label)} ${count}`.trim() : count,
    source: source_cid,
    target: target_cid,
    width: Math.min(1 + 0.5 * Math.log2(bundle.length), LINE_PX_MAX),
    opacity,
    line: dashes.length ? "dashed" : "solid",
    dashes: dashes.length ? [...dashes] : [1, 0],
  };
}

/** Lines are translucent in a large, dense graph, where they would merge into a solid area. */
export function opacityOf(lines: number, nodes: number): number {
  const opaque = Math.max(OPAQUE_LINES_MAX, 2.5 * nodes);
  return Math.min(1, Math.max(0.25, Math.round((10 * opaque) / lines) / 10));
}

function shortened(text: string): string {
  const characters = [...text.slice(0, 4 * CAPTION_CHARACTERS_MAX)];
  if (characters.length <= CAPTION_CHARACTERS_MAX) return text;
  return `${characters.slice(0, CAPTION_CHARACTERS_MAX - 1).join("")}…`;
}
