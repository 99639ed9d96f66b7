/** CSV export of a result (RFC 4180), safe to open in a spreadsheet. */

import type { Edge, Entity, Node } from "kotoba-client";
import { isNumber, valueText } from "../graph/json.js";
import { type Column, columnsOf } from "./columns.js";
import type { Result } from "./result.js";

/** Without a byte order mark, Excel does not read the file as UTF-8. */
const BOM = "\uFEFF";
/** Text that a spreadsheet would run as a formula. An apostrophe before it keeps it text. */
const FORMULA = /^(?:\s*[=+\-@＝＋－＠]|[\t\r\n])/;

export function csvOf(result: Result): string {
  const columns = columnsOf(result).flatMap(identifying);
  const lines = [
    columns.map(({ title }) => title),
    ...result.rows.map((row) => columns.map(({ valueIn }) => valueIn(row))),
  ];
  return BOM + lines.map((values) => `${values.map(fieldOf).join(",") || '""'}\r\n`).join("");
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

function fieldOf(value: unknown): string {
  if (value === null || value === undefined) return "";
  if (isNumber(value)) return valueText(value);
  const text = valueText(value).replace(FORMULA, "'$&");
  // Semicolons and tabs are quoted too, since a spreadsheet may split at them.
  return /[",;\t\r\n]/.test(text) ? `"${text.replaceAll('"', '""')}"` : text;
}
