/** Chooses which nodes and edges in sight get a caption, and sets their Cytoscape data. */

import type { Core, EdgeSingular, NodeSingular } from "cytoscape";
import { type Captioned, CaptionSpace, GAP, type Line, type Side } from "./captions.js";
import { FONT } from "./style.js";

const FONT_PX = 12;
const TYPE_FONT_PX = 10;
/** The maximum number of visible nodes, and of edges, that are considered for a caption. */
const CAPTIONS_MAX = 400;
const HUBS_MAX = 12;
/** A hub has at least this many times the mean number of lines. */
const HUB_FACTOR = 3;
export const NARROW_PX = 480;

const pen = document.createElement("canvas").getContext("2d");

export function placeCaptions(view: Core): void {
  const zoom = view.zoom();
  const visible = nodesInSight(view);
  const hubs = hubsAmong(visible);
  const nodes = byImportance(visible, hubs);
  const captioned = nodes.map((node, i) =>
    captionedOf(node, i < CAPTIONS_MAX, hubs.has(node.id())),
  );
  const space = new CaptionSpace(captioned, { width: view.width(), height: view.height() });
  // With too many edges, captions do not try to avoid them.
  const lines = view.edges().length > CAPTIONS_MAX ? [] : view.edges().map(lineOf);
  const sides = captioned.slice(0, CAPTIONS_MAX).map((node) => space.beside(node, lines));
  const typed = edgesWithRoom(view, space);
  view.batch(() => {
    view.elements("[caption = 'shown']").data("caption", "");
    sides.forEach((side, i) => {
      const node = nodes[i];
      if (side && node)
        node.data({
          ...captionData(side, node.data("size") as number, zoom),
          layer: hubs.has(node.id()) ? 1 : 0,
        });
    });
    for (const edge of typed)
      edge.data({ caption: "shown", font: TYPE_FONT_PX / zoom, halo: 1 / zoom });
  });
}

function nodesInSight(view: Core): NodeSingular[] {
  const { x1, x2, y1, y2 } = view.extent();
  // On a phone, only highlighted nodes have room for captions.
  const isNarrow = view.width() < NARROW_PX;
  return (view.nodes().toArray() as NodeSingular[]).filter((node) => {
    const { x, y } = node.position();
    return x1 < x && x < x2 && y1 < y && y < y2 && !(isNarrow && node.hasClass("far"));
  });
}

/** Returns the ids of the nodes with far more lines than the others. */
function hubsAmong(nodes: readonly NodeSingular[]): Set<string> {
  const degrees = nodes.map((node) => ({ id: node.id(), degree: node.degree(false) }));
  const mean = degrees.reduce((sum, { degree }) => sum + degree, 0) / degrees.length;
  const hubs = degrees
    .filter(({ degree }) => degree > HUB_FACTOR * mean)
    .sort((a, b) => b.degree - a.degree);
  return new Set(hubs.slice(0, HUBS_MAX).map(({ id }) => id));
}

function byImportance(nodes: readonly NodeSingular[], hubs: ReadonlySet<string>): NodeSingular[] {
  return nodes
    .map((node) => ({ node, weight: weightOf(node, hubs.has(node.id())) }))
    .sort((a, b) => b.weight - a.weight)
    .map(({ node }) => node);
}

/** Returns the caption priority of a node. */
function weightOf(node: NodeSingular, isHub: boolean): number {
  return (
    (node.data("size") as number) +
    node.degree(false) / 1_000 +
    (isHub ? 100 : 0) +
    (node.hasClass("near") ? 1_000 : 0) +
    (node.hasClass("chosen") ? 10_000 : 0)
  );
}

/** Measures the name only if `isNamed`, because measuring text is the dominant cost. */
function captionedOf(node: NodeSingular, isNamed: boolean, isHub: boolean): Captioned {
  const font = `${node.hasClass("chosen") ? 600 : 400} ${FONT_PX}px`;
  const width = isNamed ? widthOf(node.data("name") as string, font) : 0;
  return { ...node.renderedPosition(), radius: node.renderedWidth() / 2, width, isHub };
}

/** Returns the edges whose caption fits. Opposite edges with the same caption share it. */
function edgesWithRoom(view: Core, space: CaptionSpace): EdgeSingular[] {
  const { x1, x2, y1, y2 } = view.extent();
  const candidates = new Map<string, EdgeSingular>();
  view.edges().forEach((edge) => {
    const [from, to] = [edge.source().position(), edge.target().position()];
    const [x, y] = [(from.x + to.x) / 2, (from.y + to.y) / 2];
    if (!edge.data("name") || edge.hasClass("far") || x < x1 || x2 < x || y < y1 || y2 < y) return;
    const ends = [edge.source().id(), edge.target().id()].sort();
    candidates.set(`${ends.join()} ${edge.data("name")}`, edge);
  });
  if (candidates.size > CAPTIONS_MAX) return [];
  return [...candidates.values()].filter((edge) => {
    const width = widthOf(edge.data("name") as string, `${TYPE_FONT_PX}px`);
    return edge.isLoop() || space.along(lineOf(edge), edge.renderedMidpoint(), width);
  });
}

function lineOf(edge: EdgeSingular): Line {
  return [edge.source().renderedPosition(), edge.target().renderedPosition()];
}

function widthOf(text: string, font: string): number {
  if (pen === null) return 0;
  pen.font = `${font} ${FONT}`;
  return pen.measureText(text).width;
}

/** Returns caption style data, scaled to the same screen size at every zoom level. */
function captionData(side: Side, size: number, zoom: number) {
  const isDiagonal = side.x !== 0 && side.y !== 0;
  return {
    caption: "shown",
    font: FONT_PX / zoom,
    halo: 2.5 / zoom,
    across: side.x < 0 ? "left" : side.x > 0 ? "right" : "center",
    down: side.y < 0 ? "top" : side.y > 0 ? "bottom" : "center",
    shiftX: side.x * (isDiagonal ? -size / 4 : GAP / zoom),
    shiftY: side.y * ((isDiagonal ? 2 : GAP) / zoom),
  };
}
