/** JSON pretty-printing. Preserves values that `JSON` would corrupt. */

import { toJson, Written } from "kotoba-client/json";

const WIDTH = 88;

/** Formats a value, on one line if it fits. */
export function textOf(value: unknown, indent = "", width = WIDTH): string {
  const line = lineOf(value);
  if (line.length + indent.length <= width || !isOpen(value)) return line;
  const inner = `${indent}  `;
  const parts = Array.isArray(value)
    ? value.map((one) => inner + textOf(one, inner, width))
    : fieldsOf(value).map(
        ([name, one]) => `${inner}${JSON.stringify(name)}: ${textOf(one, inner, width)}`,
      );
  const [open, close] = Array.isArray(value) ? "[]" : "{}";
  return `${open}\n${parts.join(",\n")}\n${indent}${close}`;
}

export function lineOf(value: unknown): string {
  if (typeof value === "number" && !Number.isSafeInteger(value)) return String(value);
  if (!isOpen(value)) return toJson(value ?? null);
  if (Array.isArray(value)) return `[${value.map(lineOf).join(", ")}]`;
  return `{${fieldsOf(value)
    .map(([name, one]) => `${JSON.stringify(name)}: ${lineOf(one)}`)
    .join(", ")}}`;
}

/** Formats a value for display. Strings are not quoted. */
export function valueText(value: unknown): string {
  if (value === undefined) return "";
  return typeof value === "string" ? value : (typedText(value) ?? lineOf(value));
}

export const TEMPORAL = ["date", "time", "localtime", "datetime", "localdatetime", "duration"];

/** Formats a temporal value, a point, or a list of them. Returns undefined for other values. */
export function typedText(value: unknown): string | undefined {
  if (Array.isArray(value)) {
    const texts = value.map(typedText);
    return texts.length && !texts.includes(undefined) ? `[${texts.join(", ")}]` : undefined;
  }
  if (!isOpen(value) || !("/" in value) || !isOpen(value["/"])) return undefined;
  const [kind = "", content] = fieldsOf(value["/"])[0] ?? [];
  if (kind === "point" && isOpen(content)) {
    const fields = fieldsOf(content).map(([name, one]) => `${name}: ${lineOf(one)}`);
    return `point({${fields.join(", ")}})`;
  }
  return TEMPORAL.includes(kind) ? String(content) : undefined;
}

/** True for an integer or a finite float. */
export function isNumber(value: unknown): boolean {
  return Number.isFinite(value) || typeof value === "bigint" || value instanceof Written;
}

/** True for a list or a map. */
export function isOpen(value: unknown): value is object {
  const isScalar = value instanceof Uint8Array || value instanceof Written;
  return typeof value === "object" && value !== null && !isScalar;
}

function fieldsOf(value: object): [string, unknown][] {
  return Object.entries(value).filter(([, one]) => one !== undefined);
}
