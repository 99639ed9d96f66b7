/** JSON pretty-printing. Preserves values that `JSON` would corrupt. */

import type { Vector, VectorCoordinates } from "kotoba-client";
import { toJson, Written } from "kotoba-client/json";

const WIDTH = 88;
const COORDINATES_MAX = 8;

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

const TEMPORAL = ["date", "time", "localtime", "datetime", "localdatetime", "duration"];
/** The types whose JSON is `{"/": {<type>: <text>}}`. */
export const TEXTUAL = [...TEMPORAL, "uuid"];

/** Formats a temporal value, UUID, point or vector, or a list of them; else returns undefined. */
export function typedText(value: unknown): string | undefined {
  if (Array.isArray(value)) {
    const texts = value.map(typedText);
    return texts.length && !texts.includes(undefined) ? `[${texts.join(", ")}]` : undefined;
  }
  if (isVector(value)) return vectorText(value["/"].vector);
  if (!isOpen(value) || !("/" in value) || !isOpen(value["/"])) return undefined;
  const [kind = "", content] = fieldsOf(value["/"])[0] ?? [];
  if (kind === "point" && isOpen(content)) {
    const fields = fieldsOf(content).map(([name, one]) => `${name}: ${lineOf(one)}`);
    return `point({${fields.join(", ")}})`;
  }
  return TEXTUAL.includes(kind) ? String(content) : undefined;
}

export function isVector(value: unknown): value is Vector {
  return isOpen(value) && "/" in value && isOpen(value["/"]) && "vector" in value["/"];
}

/** Formats a vector as Cypher builds it, but abbreviates a long one. */
function vectorText({ type, values }: VectorCoordinates): string {
  const isLong = values.length > COORDINATES_MAX;
  const shown = values
    .slice(0, isLong ? COORDINATES_MAX / 2 : undefined)
    .map((value) => (type === "FLOAT32" ? float32Text(value) : lineOf(value)));
  return `vector([${shown.join(", ")}${isLong ? ", …" : ""}], ${values.length}, ${type})`;
}

/** Returns the fewest digits that round to the same 32 bits: 0.1 for 0.10000000149011612. */
function float32Text(value: unknown): string {
  const exact = Number(lineOf(value));
  for (let digits = 1; digits <= 9; digits++) {
    const short = Number(exact.toPrecision(digits));
    if (short !== exact && Math.fround(short) === exact) return String(short);
  }
  return lineOf(value);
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
