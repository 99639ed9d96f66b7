/** Display names of nodes. The CID is used only if no property is suitable. */

import type { Edge, Entity, Node } from "kotoba-client";

/** Common name properties, in order of preference. */
const USUAL = ["name", "title", "label", "username", "email"];
/** Matches properties such as `Name`, `first_name` or `movieTitle`. */
const NAME_LIKE = /(name|title)$/i;
/** Longer strings are treated as descriptions, not names. */
const NAME_LENGTH_MAX = 60;

/** The name property of each label, inferred from a sample of its nodes. */
const learned = new Map<string, string>();

export function nameOf(node: Node): string {
  const property = namingOf(node);
  return property === undefined ? shortCid(node.cid) : String(node.properties[property]);
}

/** Returns the property that holds this node's display name. */
export function namingOf(node: Node): string | undefined {
  const likely = [...USUAL, ...node.labels.flatMap((label) => learned.get(label) ?? [])];
  return likely.find((property) => isName(node.properties[property])) ?? mostTelling([node]);
}

/** Returns the properties to search for a name. */
export function namings(): string[] {
  return [...new Set([...USUAL, ...learned.values()])];
}

/** Infers a label's name property from a sample, because imported columns have arbitrary names. */
export function learnNaming(label: string, some: readonly Node[]): void {
  const property = mostTelling(some);
  if (property !== undefined) learned.set(label, property);
}

/** Returns the property that best distinguishes these nodes. */
function mostTelling(nodes: readonly Node[]): string | undefined {
  const all = new Set(nodes.flatMap(({ properties }) => Object.keys(properties)));
  let best: { property?: string; worth: number } = { worth: 0 };
  for (const property of all) {
    const values = new Set(nodes.map(({ properties }) => properties[property]).filter(isName));
    const worth = [...values].reduce((sum: number, value) => sum + worthOf(property, value), 0);
    if (worth > best.worth) best = { property, worth };
  }
  return best.property;
}

/** Scores a value as a name: words rank above ids, and ids above dates and amounts. */
function worthOf(property: string, value: string | number): number {
  const text = String(value);
  if (NAME_LIKE.test(property)) return 8;
  if (text.length > NAME_LENGTH_MAX) return 0;
  if (/(id|code)$/i.test(property)) return 3;
  return /^\p{L}/u.test(text) ? 4 : 1;
}

function isName(value: unknown): value is string | number {
  return typeof value === "number" || (typeof value === "string" && value !== "");
}

export function shortCid(cid: string): string {
  return `${cid.slice(0, 12)}…${cid.slice(-7)}`;
}

export function isEdge(entity: Entity): entity is Edge {
  return "source_cid" in entity;
}
