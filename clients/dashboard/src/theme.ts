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
};

/** Returns `colour` faded towards the background. */
export function faint(colour: string): string {
  const ground = partsOf(colours().ground);
  const share = isDark.value ? 0.38 : 0.4;
  const mixed = partsOf(colour).map((part, i) =>
    Math.round(part * share + (ground[i] ?? 0) * (1 - share)),
  );
  return `rgb(${mixed.join(",")})`;
}

function partsOf(colour: string): number[] {
  return [1, 3, 5].map((at) => Number.parseInt(colour.slice(at, at + 2), 16));
}
