/** Label styles: a colour and shape for each node label, a dash pattern for each edge label. */

import { colours } from "../theme.js";

/** Cytoscape shape names, each with an equivalent SVG path in a 12 by 12 box. */
const SHAPES = [
  { name: "ellipse", path: "M6 1.2a4.8 4.8 0 1 0 0 9.6a4.8 4.8 0 1 0 0-9.6z" },
  {
    name: "round-rectangle",
    path: "M2.5 1.7h7q.8 0 .8.8v7q0 .8-.8.8h-7q-.8 0-.8-.8v-7q0-.8.8-.8z",
  },
  { name: "diamond", path: "M6 .4L11.6 6L6 11.6L.4 6z" },
  { name: "triangle", path: "M6 1L11.5 10.8H.5z" },
  { name: "pentagon", path: "M6 .7l5.3 3.9l-2 6.2H2.7l-2-6.2z" },
  { name: "hexagon", path: "M3.2 1.2h5.6L11.6 6l-2.8 4.8H3.2L.4 6z" },
] as const;

/** Dash and gap lengths. An empty pattern is a solid line. */
const DASHES: readonly (readonly number[])[] = [
  [],
  [2, 2.5],
  [7, 2.5, 1.5, 2.5],
  [5, 3],
  [9, 3],
  [1, 4],
];

export interface Look {
  readonly colour: string;
  readonly shape: string;
  readonly path: string;
}

/** Labels are assigned styles in order of first appearance, and keep them. */
const nodeLabels: string[] = [];
const edgeLabels: string[] = [];

function placeIn(known: string[], label: string): number {
  const place = known.indexOf(label);
  return place < 0 ? known.push(label) - 1 : place;
}

/** Assigns styles before anything is drawn. The first names get the circle and the solid line. */
export function introduce(labels: readonly string[], types: readonly string[]): void {
  for (const label of labels) placeIn(nodeLabels, label);
  for (const type of types) placeIn(edgeLabels, type);
}

export function lookOf(label: string | undefined): Look {
  if (label !== undefined) return lookAt(placeIn(nodeLabels, label));
  return { ...lookAt(0), colour: colours().quietText };
}

export function lookAt(place: number): Look {
  const all = colours().labels;
  // With more labels than colours, a reused colour gets a different shape.
  const shape = SHAPES[(place + Math.floor(place / all.length)) % SHAPES.length] ?? SHAPES[0];
  const colour = all[place % all.length] ?? colours().text;
  return { colour, shape: shape.name, path: shape.path };
}

export function dashesOf(label: string): readonly number[] {
  return DASHES[placeIn(edgeLabels, label) % DASHES.length] ?? [];
}

export function NodeSymbol({
  label,
  size = 12,
  fill,
}: {
  label: string | undefined;
  size?: number;
  fill?: string | undefined;
}) {
  const { colour, path } = lookOf(label);
  return (
    <svg class="symbol" width={size} height={size} viewBox="0 0 12 12" aria-hidden="true">
      <path d={path} fill={fill ?? colour} />
    </svg>
  );
}

export function EdgeSymbol({ label, reversed = false }: { label: string; reversed?: boolean }) {
  return (
    <svg class="symbol edge" width="24" height="8" viewBox="0 0 24 8" aria-hidden="true">
      <g transform={reversed ? "matrix(-1 0 0 1 24 0)" : undefined}>
        <path
          d="M0 4H19"
          stroke="currentColor"
          stroke-width="1.5"
          stroke-dasharray={dashesOf(label).join(" ")}
        />
        <path d="M18 1L24 4L18 7z" fill="currentColor" />
      </g>
    </svg>
  );
}
