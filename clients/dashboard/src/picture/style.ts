/** Cytoscape stylesheet. */

import type { EdgeSingular, NodeSingular, StylesheetJson } from "cytoscape";
import { colours } from "../theme.js";

export const FONT = '-apple-system, "Segoe UI", Roboto, "Liberation Sans", Arial, sans-serif';

export function styleOf(): StylesheetJson {
  const { ground, text, quietText, edge, focusedEdge, quietEdge } = colours();
  return [
    {
      selector: "node",
      style: {
        width: "data(size)",
        height: "data(size)",
        shape: "data(shape)" as never,
        "background-color": "data(colour)",
        color: text,
        "font-family": FONT,
        "text-events": "yes",
        "overlay-opacity": 0,
      },
    },
    {
      selector: "node[caption = 'shown']",
      style: {
        label: "data(name)",
        "font-size": "data(font)" as never,
        "text-halign": "data(across)" as never,
        "text-valign": "data(down)" as never,
        "text-margin-x": (node: NodeSingular) => node.data("shiftX") as number,
        "text-margin-y": (node: NodeSingular) => node.data("shiftY") as number,
        "text-outline-color": ground,
        "text-outline-width": "data(halo)" as never,
        "z-index": "data(layer)" as never,
      },
    },
    {
      selector: "edge",
      style: {
        width: "data(width)",
        "curve-style": "bezier",
        "control-point-step-size": 22,
        "line-color": edge,
        "line-opacity": "data(opacity)" as never,
        "line-style": "data(line)" as never,
        "line-dash-pattern": "data(dashes)" as never,
        "target-arrow-color": edge,
        "target-arrow-shape": "triangle",
        "arrow-scale": 0.8,
        "target-distance-from-node": 3,
        "source-distance-from-node": 1,
        "overlay-opacity": 0,
      },
    },
    { selector: "edge:loop", style: { "control-point-step-size": 56 } },
    {
      selector: "edge[caption = 'shown']",
      style: {
        label: "data(name)",
        color: quietText,
        "font-family": FONT,
        "font-size": "data(font)" as never,
        "text-rotation": "autorotate",
        "text-background-color": ground,
        "text-background-opacity": 1,
        "text-background-padding": "data(halo)",
        "z-index": 1,
      },
    },
    { selector: "node.far", style: { "background-color": "data(faint)", color: quietText } },
    {
      selector: "edge.far",
      style: {
        "line-color": quietEdge,
        "target-arrow-color": quietEdge,
        "text-opacity": 0,
        "z-index": -1,
      },
    },
    {
      selector: "edge.near",
      style: {
        width: (edge: EdgeSingular) => (edge.data("width") as number) + 0.4,
        "line-color": focusedEdge,
        "line-opacity": 1,
        "target-arrow-color": focusedEdge,
        "arrow-scale": 0.9,
      },
    },
    // The many edges of a hub would merge into a dark area.
    {
      selector: "edge.crowded",
      style: { width: "data(width)", "line-opacity": 0.3 },
    },
    {
      selector: "node.chosen",
      style: {
        "font-weight": 600,
        "outline-color": text,
        "outline-width": 2,
        "outline-offset": 2,
      },
    },
  ];
}
