/**
 * JSON codec for values that the built-in `JSON` would corrupt or reject.
 *
 * - A 64-bit integer that a `number` cannot hold exactly is a `bigint`, in both directions.
 * - Bytes are a `Uint8Array`, encoded in the API as `{"/": {"bytes": "<base64>"}}`.
 * - NaN and the infinities are a `number`, encoded in the API as `{"/": {"float": "NaN"}}`.
 */

import type { Scalar, VectorContent } from "./schema.js";

const MANY_DIGITS = /\d{16}/;
/** Matches whole strings and numbers, so that digits inside one are not taken for an integer. */
const STRING_OR_NUMBER = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g;
const LONG_INTEGER = /^-?\d{16,}$/;
const BYTES = '{"/":{"bytes":';
const FLOAT = '{"/":{"float":';
const NON_FINITE: readonly unknown[] = ["NaN", "Infinity", "-Infinity"];

/** Marker key used by {@link fromJson}. It cannot collide, because names never contain NUL. */
const INTEGER = "\0";

export type Parse = typeof fromJson;

/** Parses a JSON response. */
export function fromJson(text: string): unknown {
  const marked = MANY_DIGITS.test(text) ? text.replace(STRING_OR_NUMBER, markInteger) : text;
  const isPlain = marked === text && !text.includes(BYTES) && !text.includes(FLOAT);
  return isPlain ? JSON.parse(text) : JSON.parse(marked, restore);
}

function markInteger(token: string): string {
  return !LONG_INTEGER.test(token) || Number.isSafeInteger(Number(token))
    ? token
    : `{"\\u0000":"${token}"}`;
}

function restore(_name: string, value: unknown): unknown {
  if (typeof value !== "object" || value === null) return value;
  if (INTEGER in value) return BigInt(value[INTEGER] as string);
  if ("/" in value && isBase64(value["/"])) return bytesOf(value["/"].bytes);
  if ("/" in value && isFloat(value["/"]) && Object.keys(value).length === 1) {
    return Number(value["/"].float);
  }
  return value;
}

function isFloat(value: unknown): value is { float: string } {
  if (typeof value !== "object" || value === null || !("float" in value)) return false;
  return NON_FINITE.includes(value.float) && Object.keys(value).length === 1;
}

function isBase64(value: unknown): value is { bytes: string } {
  return (
    typeof value === "object" &&
    value !== null &&
    "bytes" in value &&
    typeof value.bytes === "string"
  );
}

function bytesOf(base64: string): Uint8Array {
  return Uint8Array.from(atob(base64), (character) => character.charCodeAt(0));
}

/** Already serialized JSON. */
export class Written {
  constructor(readonly text: string) {}
}

/**
 * Marks a number to be sent as a float. Otherwise a whole `number`, such as `3.0`, is sent as an
 * integer. The result is only for sending: as a property, a parameter or an item of a list.
 */
export function float(value: number): Scalar {
  if (typeof value !== "number") throw new TypeError(`float takes a number, not a ${typeof value}`);
  if (!Number.isInteger(value)) return value;
  // `toFixed` drops the sign of zero, and uses an exponent from 1e21 on.
  const written: unknown = new Written(Object.is(value, -0) ? "-0.0" : value.toFixed(1));
  return written as Scalar;
}

/**
 * Serializes `value` as JSON, omitting undefined fields.
 *
 * Throws a RangeError for an integer beyond 2^53, which may already have lost precision. Pass
 * such an integer as a `bigint`.
 */
export function toJson(value: unknown): string {
  switch (typeof value) {
    case "number":
      return numberText(value);
    case "bigint":
      return value.toString();
    case "string":
    case "boolean":
      return JSON.stringify(value);
    case "object":
      return value === null ? "null" : objectText(value);
    default:
      throw new TypeError(`a ${typeof value} has no JSON`);
  }
}

function objectText(value: object): string {
  if (value instanceof Written) return value.text;
  if (value instanceof Uint8Array) return `${BYTES}"${base64Of(value)}"}}`;
  if (Array.isArray(value)) return `[${value.map(toJson).join(",")}]`;
  if ("toJSON" in value && typeof value.toJSON === "function") return toJson(value.toJSON());
  const fields = Object.entries(value)
    .filter(([, field]) => field !== undefined)
    .map(
      ([name, field]) =>
        `${JSON.stringify(name)}:${toJson(name === "/" ? withFloats(field) : field)}`,
    );
  return `{${fields.join(",")}}`;
}

/** Marks the whole coordinates of a vector of floats, which may be too large for an integer. */
function withFloats(tagged: unknown): unknown {
  const { type, values } = (tagged as Partial<VectorContent> | null)?.vector ?? {};
  if (!String(type).startsWith("FLOAT") || !Array.isArray(values)) return tagged;
  const floats = values.map((value) => (typeof value === "number" ? float(value) : value));
  return { ...(tagged as object), vector: { ...(tagged as VectorContent).vector, values: floats } };
}

function numberText(value: number): string {
  if (!Number.isFinite(value)) return `${FLOAT}"${value}"}}`;
  if (!Number.isInteger(value) || Number.isSafeInteger(value)) return JSON.stringify(value);
  if (Math.abs(value) >= 2 ** 63) return value.toExponential(); // outside int64, so a float
  throw new RangeError(
    `${value} may have lost digits: write it as a bigint, like ${BigInt(value)}n`,
  );
}

function base64Of(bytes: Uint8Array): string {
  let binary = "";
  for (const byte of bytes) binary += String.fromCharCode(byte);
  return btoa(binary).replace(/=+$/, "");
}
