/** CSV export of a result (RFC 4180), safe to open in a spreadsheet. */

import type { Edge, Entity, Node } from "kotoba-client";
import { isNumber, valueText } from "../graph/json.js";
import { type Column, columnsOf } from "./columns.js";
import type { Result } from "./result.js";

/** Without a byte order mark, Excel does not read the file as UTF-8. */
const BOM = "\uFEFF";
/** Text that a spreadsheet would run as a formula. An apostrophe before it keeps it text. */
const FORMULA = /^(?:\s*[=+\-@＝＋－＠]|[\t\r\n])/;
/** Text that `kotoba import` may take for a number, and text that it takes for a missing one. */
const NUMBER = /^[−,.]*[\d０-９][\d０-９,.'’，．\s]*(?:e[+-]?\d+)?$/i;
const MISSING = /^(?:null|n\/?a|#n\/a|<na>|nan|nat|none|nil|\\n)?$/i;

export function csvOf(result: Result): string {
  const columns = columnsOf(result).flatMap(identifying);
  const marks = columns.map(({ valueIn }) => needsMark(result.rows.map(valueIn)));
  const lines = [
    columns.map(({ title }, place) => fieldOf(marks[place] ? `${title}:escaped` : title)),
    ...result.rows.map((row) =>
      columns.map(({ valueIn }, place) => fieldOf(valueIn(row), marks[place])),
    ),
  ];
  return BOM + lines.map((fields) => `${fields.join(",") || '""'}\r\n`).join("");
}

/** True if an import would change the column's text: it has a formula, or looks like numbers. */
function needsMark(values: readonly unknown[]): boolean {
  const texts = values.filter((value) => value !== null && !isNumber(value)).map(valueText);
  const present = texts.map((text) => text.trim()).filter((text) => !MISSING.test(text));
  const looksNumeric = present.length > 0 && present.every((text) => NUMBER.test(text));
  return looksNumeric || texts.some((text) => FORMULA.test(text));
}

/** Replaces a column of entities by their ids, and their labels or type. */
function identifying(column: Column): Column[] {
  const { title, holds, valueIn } = column;
  if (holds === undefined) return [column];
  const part = (name: string, partOf: (entity: Entity) => string): Column => ({
    title: `${name}(${title})`,
    valueIn: (row) => valueIn(row) && partOf(valueIn(row) as Entity),
  });
  return [
    part("elementId", ({ cid }) => cid),
    holds === "nodes"
      ? part("labels", (node) => (node as Node).labels.join(":"))
      : part("type", (edge) => (edge as Edge).label),
  ];
}

/** In a marked column, an import removes one leading apostrophe. */
function fieldOf(value: unknown, isMarked = false): string {
  if (value === null || value === undefined) return "";
  if (isNumber(value)) return valueText(value);
  const plain = valueText(value);
  const isProtected = FORMULA.test(plain) || (isMarked && /^(?:'|$)/.test(plain));
  const text = isProtected ? `'${plain}` : plain;
  // Semicolons and tabs are quoted too, since a spreadsheet may split at them.
  return /[",;\t\r\n]/.test(text) ? `"${text.replaceAll('"', '""')}"` : text;
}
