/** Fields of the edit form. Each has a type, so that new text cannot change a property's type. */

import { Written } from "kotoba-client/json";
import { parseExactly } from "./exact.js";
import { isOpen, lineOf, TEXTUAL } from "./json.js";

/** JSON stands for all other values, such as points, vectors and bytes. */
export const TYPES = ["string", "integer", "float", "boolean", "list", ...TEXTUAL, "JSON"];

export interface Field {
  readonly id: number;
  readonly name: string;
  readonly text: string;
  /** Undefined for a new property, until the user chooses one. Its text then decides. */
  readonly type?: string;
  /** The exact value that filled the field. */
  readonly stored?: unknown;
}

export function fieldOf(id: number, name: string, stored: unknown): Field {
  const isQuoted = typeof stored === "string" && stored.includes("\r"); // a browser would drop it
  const type = isQuoted ? "JSON" : typeOf(stored);
  const plain = type === "string" ? stored : textualOf(stored)?.[1];
  return { id, name, text: String(plain ?? lineOf(stored)), type, stored };
}

export function typeOfField({ text, type }: Field): string {
  return type ?? typeOf(parsed(text) ?? text);
}

/** Returns the exact value of a field. Throws a RangeError if its text is not of its type. */
export function valueOf({ name, text, type, stored }: Field): unknown {
  if (type === "string") return text;
  if (type !== undefined && TEXTUAL.includes(type)) return { "/": { [type]: text.trim() } };
  const entered = parsed(text);
  if (type === undefined) return entered ?? text;
  const value =
    type === "float" ? asFloat(entered) : type === "list" ? withFloats(entered, stored) : entered;
  if (value !== undefined && (type === "JSON" || type === typeOf(value))) return value;
  throw new RangeError(`The value of ${name} is not a valid ${type}. Correct it, or its type.`);
}

function parsed(text: string): unknown {
  try {
    return parseExactly(text) ?? undefined;
  } catch {
    return undefined;
  }
}

function typeOf(value: unknown): string {
  if (value instanceof Written) return "float";
  if (typeof value === "number") return Number.isInteger(value) ? "integer" : "float";
  if (typeof value === "bigint") return "integer";
  if (typeof value === "string" || typeof value === "boolean") return typeof value;
  return Array.isArray(value) ? "list" : (textualOf(value)?.[0] ?? "JSON");
}

/** Returns the type and the text of a temporal value or a UUID. */
function textualOf(value: unknown): [string, unknown] | undefined {
  const tagged = isOpen(value) && "/" in value ? value["/"] : undefined;
  return Object.entries(isOpen(tagged) ? tagged : {}).find(([type]) => TEXTUAL.includes(type));
}

function asFloat(value: unknown): unknown {
  return typeOf(value) === "integer" ? new Written(`${value}.0`) : value;
}

/** Turns the integers of a list into floats, if all numbers of the `stored` one are floats. */
function withFloats(list: unknown, stored: unknown): unknown {
  const types = [stored].flat(Infinity).map(typeOf);
  const convert = (item: unknown): unknown =>
    Array.isArray(item) ? item.map(convert) : asFloat(item);
  return types.includes("float") && !types.includes("integer") ? convert(list) : list;
}
