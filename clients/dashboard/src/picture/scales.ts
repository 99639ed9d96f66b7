/** Scales that map the values of a property to colours and sizes. */

import type { Node } from "kotoba-client";
import { lineOf, valueText } from "../graph/json.js";
import { colours, mix } from "../theme.js";

/** Numbers get a logarithmic colour scale if their median is below this share of their range. */
const SKEWED_SHARE = 0.1;

export interface Category {
  readonly text: string;
  readonly colour: string;
  readonly count: number;
}

export interface Colouring {
  readonly property: string;
  readonly colourOf: (node: Node) => string;
  /** The values with a colour of their own. */
  readonly categories: readonly Category[];
  /** The nodes that share a grey: those with a rare value, and those with none. */
  readonly rest: readonly Category[];
  /** For a numeric scale: the values at its start, middle and end. */
  readonly ticks?: readonly [number, number, number];
}

export interface Sizing {
  readonly property: string;
  readonly range: readonly [number, number];
  /** Returns 0 for the smallest diameter and 1 for the largest. The area follows the value. */
  readonly shareOf: (node: Node) => number;
}

/** Gives a colour to each of the most frequent values. Returns undefined if there is no value. */
export function categoryColouring(nodes: readonly Node[], property: string): Colouring | undefined {
  const groups = new Map<string, { text: string; count: number }>();
  const keyOf = (node: Node): string => lineOf(valueOf(node, property));
  for (const node of nodes) {
    const value = valueOf(node, property);
    if (value === undefined) continue;
    const count = (groups.get(keyOf(node))?.count ?? 0) + 1;
    groups.set(keyOf(node), { text: valueText(value) || '""', count });
  }
  if (!groups.size) return undefined;
  const { categories: palette, otherValue, noValue } = colours();
  const frequent = new Set(
    [...groups.values()].sort((a, b) => b.count - a.count).slice(0, palette.length),
  );
  // Colours go by first appearance, so that adding nodes does not shuffle them.
  const categories = new Map(
    [...groups]
      .filter(([, group]) => frequent.has(group))
      .map(([key, group], i) => [key, { ...group, colour: palette[i] ?? otherValue }]),
  );
  const [valued, coloured] = [totalOf(groups.values()), totalOf(frequent)];
  return {
    property,
    colourOf: (node) =>
      categories.get(keyOf(node))?.colour ?? (groups.has(keyOf(node)) ? otherValue : noValue),
    categories: [...categories.values()].sort((a, b) => b.count - a.count),
    rest: restOf(valued - coloured, nodes.length - valued),
  };
}

/** Maps numbers to a gradient. Returns undefined if there is no number. */
export function scaleColouring(nodes: readonly Node[], property: string): Colouring | undefined {
  const numbers = sortedNumbers(nodes, property);
  const [low, high] = [numbers[0], numbers.at(-1)];
  if (low === undefined || high === undefined) return undefined;
  // A few large scores, as of PageRank, would leave all other nodes with the same colour.
  const above = numbers.filter((value) => value > low);
  const median = (above[above.length >> 1] ?? high) - low;
  const isSkewed = median < SKEWED_SHARE * (high - low);
  const place = (value: number): number =>
    isSkewed ? Math.log1p((value - low) / median) : value - low;
  const middle = low + (isSkewed ? median * Math.expm1(place(high) / 2) : place(high) / 2);
  return {
    property,
    colourOf: (node) => {
      const value = numberOf(node, property);
      if (value === undefined) return colours().noValue;
      return gradientAt(high > low ? place(value) / place(high) : 0.5);
    },
    categories: [],
    rest: restOf(0, nodes.length - numbers.length),
    ticks: [low, middle, high],
  };
}

/** Returns undefined if there is no number. A node without one gets the smallest size. */
export function sizing(nodes: readonly Node[], property: string): Sizing | undefined {
  const numbers = sortedNumbers(nodes, property);
  const [low, high] = [numbers[0], numbers.at(-1)];
  if (low === undefined || high === undefined) return undefined;
  const shareOf = (node: Node): number => {
    const value = numberOf(node, property);
    if (value === undefined) return 0;
    return high > low ? Math.sqrt((value - low) / (high - low)) : 0.5;
  };
  return { property, range: [low, high], shareOf };
}

export function numberOf(node: Node, property: string): number | undefined {
  const value = valueOf(node, property);
  if (typeof value === "bigint") return Number(value);
  return typeof value === "number" && Number.isFinite(value) ? value : undefined;
}

/** Ignores inherited members, because a property may be named `constructor`. */
function valueOf({ properties }: Node, property: string): unknown {
  return Object.hasOwn(properties, property) ? properties[property] : undefined;
}

function sortedNumbers(nodes: readonly Node[], property: string): number[] {
  return nodes.flatMap((node) => numberOf(node, property) ?? []).sort((a, b) => a - b);
}

function totalOf(groups: Iterable<{ count: number }>): number {
  return [...groups].reduce((sum, { count }) => sum + count, 0);
}

function restOf(others: number, missing: number): Category[] {
  return [
    { text: "other", colour: colours().otherValue, count: others },
    { text: "no value", colour: colours().noValue, count: missing },
  ].filter(({ count }) => count > 0);
}

function gradientAt(share: number): string {
  const { gradient, text } = colours();
  const place = share * (gradient.length - 1);
  const before = Math.floor(place);
  return mix(gradient[before] ?? text, gradient[Math.ceil(place)] ?? text, place - before);
}
