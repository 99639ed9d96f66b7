/** Statement parameters. Each is kept as the text of its input field: JSON, or else a string. */

import { signal } from "@preact/signals";
import { Written } from "kotoba-client/json";
import { unquoted } from "../cypher/quoting.js";
import { tokensOf } from "../cypher/tokens.js";

export const parameters = signal<ReadonlyMap<string, string>>(new Map());

export function setParameter(name: string, text: string): void {
  parameters.value = new Map(parameters.peek()).set(name, text);
}

/** Returns the names of the parameters that a script uses. */
export function parametersIn(script: string): string[] {
  if (!script.includes("$")) return [];
  const used = tokensOf(script).filter(({ kind }) => kind === "parameter");
  return [...new Set(used.map(({ text }) => unquoted(text.slice(1))))];
}

/** Returns the values for a statement. Those with an empty field are left out. */
export function valuesFor(statement: string): Record<string, unknown> {
  return Object.fromEntries(
    parametersIn(statement).flatMap((name) => {
      const text = parameters.peek().get(name);
      if (!text) return [];
      if (typeOf(text) === "invalid JSON")
        throw new SyntaxError(`The parameter $${name} is not valid JSON.`);
      // JSON is sent as typed, which keeps `1.0` a float and long integers exact.
      return [[name, isValidJson(text) ? new Written(text) : text.replace(/^'(.*)'$/, "$1")]];
    }),
  );
}

/** Names the type of the value that a field's text stands for. */
export function typeOf(text: string): string {
  if (!isValidJson(text)) return /^\s*[[{"]/.test(text) ? "invalid JSON" : "string";
  const value: unknown = JSON.parse(text);
  if (typeof value === "number") return /[.e]/i.test(text) ? "float" : "integer";
  if (typeof value !== "object") return typeof value;
  if (value === null) return "null";
  if (Array.isArray(value)) return "list";
  return "/" in value ? (Object.keys(value["/"] ?? {})[0] ?? "map") : "map";
}

export function isValidJson(text: string): boolean {
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}
