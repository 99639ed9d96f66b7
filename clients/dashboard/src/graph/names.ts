/** Captions of nodes, and the order of properties. The CID is used only if no property suits. */

import { signal } from "@preact/signals";
import type { Edge, Entity, Node } from "kotoba-client";
import { database } from "../client.js";
import { readList, writeList } from "../storage.js";
import { valueText } from "./json.js";

/** Common name properties, in order of preference. */
const USUAL = ["name", "title", "label", "username", "email"];
/** Matches properties such as `Name`, `first_name` or `movieTitle`. */
const NAME_LIKE = /(name|title)$/i;
const ID_LIKE = /(?:^|[_ ])(?:id|code|key|ID)$|Id$|ID$|Code$/;
/** Longer strings are treated as descriptions, not names. */
const NAME_LENGTH_MAX = 60;
const STORED = database === undefined ? "captions" : `captions.${database}`;

/** The caption property of each label, inferred from a sample of its nodes. */
const inferred = new Map<string, string>();
/** The properties that held short strings in the samples. */
const textProperties = new Set<string>();
/** The caption property that the user chose for each label. */
export const chosenCaptions = signal<ReadonlyMap<string, string>>(
  new Map(readList<[string, string]>(STORED)),
);

/** Sets the caption property of a label. The empty string restores the inferred one. */
export function chooseCaption(label: string, property: string): void {
  const chosen = new Map(chosenCaptions.peek());
  if (property) chosen.set(label, property);
  else chosen.delete(label);
  chosenCaptions.value = chosen;
  writeList(STORED, [...chosen]);
}

export function nameOf(node: Node): string {
  const property = captionProperty(node);
  return property === undefined ? shortCid(node.cid) : valueText(node.properties[property]);
}

export function captionProperty(node: Node): string | undefined {
  const { labels, properties } = node;
  const chosen = labels.flatMap((label) => chosenCaptions.value.get(label) ?? []);
  const likely = [...USUAL, ...labels.flatMap((label) => inferred.get(label) ?? [])];
  return (
    chosen.find((property) => Object.hasOwn(properties, property)) ??
    likely.find((property) => isName(properties[property])) ??
    mostDistinctive([node])
  );
}

/** Returns the properties that are likely to hold names or codes, most likely first. */
export function nameProperties(): string[] {
  const captions = [...chosenCaptions.peek().values(), ...inferred.values()];
  return [...new Set([...captions, ...inReadingOrder([...textProperties])])];
}

/** Infers a label's caption from a sample, because imported columns have arbitrary names. */
export function inferCaption(label: string, sample: readonly Node[]): void {
  const property = mostDistinctive(sample);
  if (property !== undefined) inferred.set(label, property);
  for (const [key, value] of sample.flatMap(({ properties }) => Object.entries(properties))) {
    if (typeof value === "string" && value.length <= NAME_LENGTH_MAX) textProperties.add(key);
  }
}

/** Returns the property that best tells these entities apart, other than `except`. */
export function mostDistinctive(entities: readonly Entity[], except?: string): string | undefined {
  const all = new Set(entities.flatMap(({ properties }) => Object.keys(properties)));
  let best: { property?: string; worth: number } = { worth: 0 };
  for (const property of all) {
    const values = new Set(entities.map(({ properties }) => properties[property]).filter(isName));
    const worth = [...values].reduce((sum: number, value) => sum + worthOf(property, value), 0);
    if (worth > best.worth && property !== except) best = { property, worth };
  }
  return best.property;
}

/** Scores a value as a name: words rank above ids, and ids above dates and amounts. */
function worthOf(property: string, value: string | number): number {
  const text = String(value);
  if (NAME_LIKE.test(property)) return 8;
  if (text.length > NAME_LENGTH_MAX) return 0;
  if (ID_LIKE.test(property)) return 3;
  return /^\p{L}/u.test(text) ? 4 : 1;
}

function isName(value: unknown): value is string | number {
  return typeof value === "number" || (typeof value === "string" && value !== "");
}

export const ALPHABET = new Intl.Collator("en", { numeric: true });

/** Sorts property keys: names first, then identifiers, then the rest, each alphabetically. */
export function inReadingOrder(keys: readonly string[]): string[] {
  const rank = (key: string): number => (NAME_LIKE.test(key) ? 0 : ID_LIKE.test(key) ? 1 : 2);
  return [...keys].sort((a, b) => rank(a) - rank(b) || ALPHABET.compare(a, b));
}

export function shortCid(cid: string): string {
  return `${cid.slice(0, 12)}…${cid.slice(-7)}`;
}

export function isEdge(entity: Entity): entity is Edge {
  return "source_cid" in entity;
}

/** True for an entity that a procedure made up, such as a label in `db.schema.visualization`. */
export function isVirtual({ created_at }: Entity): boolean {
  return Number(created_at) === 0;
}
