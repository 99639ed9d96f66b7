/** Theme colours for canvas drawing. All other colours are in style.css. */

import { signal } from "@preact/signals";

const dark = matchMedia("(prefers-color-scheme: dark)");

export const isDark = signal(dark.matches);
dark.addEventListener("change", () => (isDark.value = dark.matches));

export const colours = () => (isDark.value ? DARK : LIGHT);

const LIGHT = {
  ground: "#ffffff",
  text: "#12151c",
  quietText: "#667080",
  edge: "#9aa2b0",
  focusedEdge: "#2f3644",
  quietEdge: "#d5d9e0",
  line: "#566072",
  fill: "#eaedf2",
  trouble: "#b93a0a",
  labels: ["#1a6bd8", "#ad2f7f", "#175e42", "#7a4fd0", "#0b7a8f", "#75640a"],
  categories: [
    "#2272d9",
    "#e8820c",
    "#1c9a5b",
    "#d6336c",
    "#7a4fd0",
    "#19b0c7",
    "#8a5426",
    "#a9b012",
    "#ee8fd0",
    "#173a70",
  ],
  otherValue: "#8b93a1",
  noValue: "#cdd2da",
  /** From low to high values. The contrast with the ground rises along it in both themes. */
  gradient: ["#e9bc3c", "#4fb36b", "#1e8a9c", "#3152a8", "#3d1466"],
} as const;

const DARK: {
  readonly [name in keyof typeof LIGHT]: (typeof LIGHT)[name] extends string
    ? string
    : readonly string[];
} = {
  ground: "#101216",
  text: "#eef0f4",
  quietText: "#8d96a5",
  edge: "#69717f",
  focusedEdge: "#c9cfd9",
  quietEdge: "#2b3039",
  line: "#98a2b3",
  fill: "#1c2129",
  trouble: "#ff8f5c",
  labels: ["#4a97e0", "#e0a8cc", "#35d098", "#b09af5", "#58c4d4", "#cfc05c"],
  categories: [
    "#4a97e0",
    "#f59e3b",
    "#35c88a",
    "#f2608f",
    "#a78bfa",
    "#62dcec",
    "#b07c52",
    "#d6d94a",
    "#f7bde4",
    "#dbe7fb",
  ],
  otherValue: "#7d8696",
  noValue: "#414856",
  gradient: ["#6a4cc0", "#3a80d2", "#22b0ac", "#7bd668", "#fbe94e"],
};

/** Returns `colour` faded towards the background. */
export function faint(colour: string): string {
  return mix(colours().ground, colour, isDark.value ? 0.38 : 0.4);
}

/** Returns the colour that lies `share` of the way between two colours. All are `#rrggbb`. */
export function mix(from: string, to: string, share: number): string {
  const start = partsOf(from);
  const parts = partsOf(to).map((part, i) =>
    Math.round(part * share + (start[i] ?? 0) * (1 - share)),
  );
  return `#${parts.map((part) => part.toString(16).padStart(2, "0")).join("")}`;
}

function partsOf(colour: string): number[] {
  return [1, 3, 5].map((at) => Number.parseInt(colour.slice(at, at + 2), 16));
}
