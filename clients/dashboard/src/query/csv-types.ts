/**
 * The types that a CSV header needs so that `kotoba import` restores the values.
 * The rules are those of a saved result, in `cli/exports/delimited_results.py`.
 */

import { toJson } from "kotoba-client/json";
import { isNumber, isOpen, isVector, lineOf, typedText, valueText } from "../graph/json.js";

type Rows = readonly (readonly unknown[])[];

const PLAIN_NAME = /^[\p{L}\p{N}_][^:|\0-\x1f]*(?<!\s)$/u;
/** A name that an import may take for the id, which it infers only from integers. */
const ID_NAME = /i[\W_]*d[\W_]*$/i;
/** A last word that ends in "id" by chance. */
const ADJECTIVE = /(?:(?<![a-z])(?:[Uu]n|[Pp]re|[Ii]n)?(?:paid|valid)|Paid|Valid)$/;
/** Text that an import would drop or trim, or that a spreadsheet would run as a formula. */
const FRAGILE = /^(?:$|[\s=+\-@＝＋－＠])/;
/** Text that an import may take for a number, a boolean or a missing value. */
const NO_WORD =
  /^(?:[−,.]*[\d０-９][\d０-９,.'’，．\s]*(?:e[+-]?\d+)?|true|false|null|#?n\/?a|<na>|nan|nat|none|nil|\\n)\s*$/i;
/** Text that may make an import see another delimiter, a comment, a remark, totals or a header. */
const LAYOUT = [
  /[|;\t\r\n]|^(?:[#~\uFEFF]|```|\(\d+ row|(?:source|notes?|total): |(?:exported|generated) )/i,
  /^(?:(?:grand |sub)?total(?:s|e| général)?|totaal|sum(?:a|me)?|gesamt\w*|итого|合[計计]|总计|합계):?\s*$/i,
  /^(?:name|source|target|from|to|src|dst|label|type|(?:.*[_. ])?id|.*:[a-z_]+(?:\W.*)?)\s*$/i,
  /[a-z]I[dD]\s*$/,
];

export function typedHeader(names: string[], rows: Rows): { header: string[]; kinds: string[] } {
  const columns = names.map((_, place) => rows.map((row) => row[place]));
  let kinds = names.map((name, place) => columnKind(name, columns[place]!));
  const isTyped = () =>
    kinds.some((kind, place) => needsType(names[place]!, kind, columns[place]!));
  if (!isTyped())
    kinds = kinds.map((kind, place) => (hasNoWords(columns[place]!) ? "escaped" : kind));
  if (!kinds.includes("escaped") && !kinds.includes("json") && mayBeMisread(names, rows)) {
    const place = kinds.indexOf("string");
    kinds[Math.max(place, 0)] = place < 0 ? "json" : "escaped";
  }
  const omitted = isTyped() ? ["string"] : ["string", "int", "float", "bool"];
  const header = names.map((name, place) =>
    omitted.includes(kinds[place]!)
      ? name
      : `${PLAIN_NAME.test(name) ? name : toJson(name)}:${kinds[place]}`,
  );
  return { header, kinds };
}

/** Replaces a value that no property can hold by its JSON text. */
export function storable(value: unknown): unknown {
  const items: unknown[] = Array.isArray(value) ? value : [value];
  const isScalar = (item: unknown) => !isOpen(item) || Object.keys(item).join() === "/";
  const hasVectorItem = Array.isArray(value) && value.some(isVector);
  return items.every(isScalar) && !hasVectorItem ? (value ?? null) : lineOf(value);
}

export function cellOf(value: unknown, kind?: string): string {
  if (value === null) return "";
  if (kind === "json" || isVector(value)) return toJson(value);
  const text = [value].flat().map(valueText).join(";");
  return kind === "escaped" && (FRAGILE.test(text) || text[0] === "'") ? `'${text}` : text;
}

function columnKind(name: string, values: readonly unknown[]): string {
  const kinds = new Set(values.filter((value) => value !== null).map(kindOf));
  if (kinds.has("escaped")) kinds.delete("string");
  const [kind = "string"] = kinds;
  return kinds.size > 1 || !PLAIN_NAME.test(name) ? "json" : kind;
}

function kindOf(value: unknown): string {
  if (typeof value === "string")
    return value.includes("\0") ? "json" : FRAGILE.test(value) ? "escaped" : "string";
  if (typeof value === "boolean") return "bool";
  if (isNumber(value)) return /^-?\d+$/.test(valueText(value)) ? "int" : "float";
  if (value === null || isVector(value) || FRAGILE.test(cellOf(value))) return "json";
  if (!Array.isArray(value))
    return typedText(value) ? Object.keys((value as { "/": object })["/"]).join() : "json";
  const [kind, other] = new Set(value.map(kindOf));
  const isOdd = value.some((item) => /^[[{]|[;\r\n]|\s$/.test(valueText(item)));
  return other || isOdd || kind === "json" || kind === "escaped" ? "json" : `${kind}[]`;
}

/** Inference takes whole floats beside gaps for integers, and extreme ones for codes. */
function needsType(name: string, kind: string, values: readonly unknown[]): boolean {
  if (["float", "bool"].includes(kind) && ID_NAME.test(name) && !ADJECTIVE.test(name)) return true;
  if (kind !== "float") return !["string", "escaped", "int", "bool"].includes(kind);
  const sizes = values.filter(isNumber).map((value) => Math.abs(Number(valueText(value))));
  const isExtreme = sizes.some((size) => size !== 0 && (size < 1e-7 || size >= 1e15));
  return isExtreme || (values.includes(null) && sizes.every(Number.isInteger));
}

function hasNoWords(values: readonly unknown[]): boolean {
  const present = values.filter((value) => value !== null);
  return present.length > 0 && present.every((one) => typeof one === "string" && NO_WORD.test(one));
}

/** The rule of `footers.py`: a last row without a label, in which a number is its column's sum. */
function mayEndInTotals(rows: Rows): boolean {
  const [above, last] = [rows.slice(0, -1), rows.at(-1)];
  if (above.length < 2 || last?.[0] !== null) return false;
  return last.some((value, place) => {
    if (!isNumber(value)) return NO_WORD.test(cellOf(value)); // Text has many more notations.
    const column = above.map((row) => readingsOf(row[place]));
    const sums = [0, 1].map((mark) => column.reduce((sum, one) => sum + (one[mark] || 0), 0));
    const isClose = (sum: number, number: number) =>
      sum !== 0 && Math.abs(sum - number) <= Math.max(0.005, 1e-9 * Math.abs(sum));
    return sums.some((sum) => readingsOf(value).some((number) => isClose(sum, number)));
  });
}

/** A number as it is read with a decimal point, and with a decimal comma. NaN is no reading. */
function readingsOf(value: unknown): number[] {
  const text = cellOf(value);
  const fitsComma = /^-?(?:\d+|[1-9]\d{0,2}\.\d{3})(?:e.*)?$/i.test(text);
  return [Number(text), fitsComma ? Number(text.replace(".", "")) : NaN];
}

function mayBeMisread(names: readonly string[], rows: Rows): boolean {
  const shapeOf = (text: string) => text.trim().replace(/\d+/g, "0");
  const shapes = new Set(names.map(shapeOf));
  const isDoubtful = (text: unknown) =>
    typeof text === "string" && (shapes.has(shapeOf(text)) || LAYOUT.some((one) => one.test(text)));
  return (
    names.some((name) => /^\d|[@,;]/.test(name)) ||
    rows[0]?.[0] === null ||
    mayEndInTotals(rows) ||
    rows.some((row) => row.every((value) => value === null) || row.flat().some(isDoubtful))
  );
}
