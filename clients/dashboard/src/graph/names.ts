/** What people call a node: never by its CID, where it has a name. */

import type { Edge, Entity, Node } from "kotoba-client";

/** Properties that are likely to be a name, the best first. */
const USUAL = ["name", "title", "label", "username", "email"];
/** As `Name`, `first_name` or `movieTitle`. */
const NAME_LIKE = /(name|title)$/i;
/** A longer text describes a node, and does not name it. */
const NAME_LENGTH_MAX = 60;

/** What names the nodes of a label, as far as some of them have shown. */
const learned = new Map<string, string>();

export function nameOf(node: Node): string {
  const property = namingOf(node);
  return property === undefined ? shortCid(node.cid) : String(node.properties[property]);
}

/** The property that names this node. */
export function namingOf(node: Node): string | undefined {
  const likely = [...USUAL, ...node.labels.flatMap((label) => learned.get(label) ?? [])];
  return likely.find((property) => isName(node.properties[property])) ?? mostTelling([node]);
}

/** Where to look for a name. */
export function namings(): string[] {
  return [...new Set([...USUAL, ...learned.values()])];
}

/** People's own files call their columns as they like. */
export function learnNaming(label: string, some: readonly Node[]): void {
  const property = mostTelling(some);
  if (property !== undefined) learned.set(label, property);
}

/** The property that tells most of these nodes apart. */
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

/** Words say more than ids, and ids more than dates and amounts. */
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
