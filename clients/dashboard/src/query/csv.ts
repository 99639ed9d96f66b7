/** CSV export of a result (RFC 4180), safe to open in a spreadsheet, and importable unchanged. */

import type { Edge, Entity, Node } from "kotoba-client";
import { type Column, columnsOf } from "./columns.js";
import { cellOf, storable, typedHeader } from "./csv-types.js";
import type { Result } from "./result.js";

/** Without a byte order mark, Excel does not read the file as UTF-8. */
const BOM = "\uFEFF";

export function csvOf(result: Result): string {
  const columns = columnsOf(result).flatMap(identifying);
  const rows = result.rows.map((row) => columns.map(({ valueIn }) => storable(valueIn(row))));
  const names = columns.map(({ title }) => title);
  const { header, kinds } = typedHeader(names, rows);
  const cells = rows.map((row) => row.map((value, place) => cellOf(value, kinds[place])));
  return BOM + [header, ...cells].map(lineOf).join("");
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

/** Quotes tell a row of nulls from a blank one. */
function lineOf(cells: readonly string[]): string {
  return `${cells.some(Boolean) ? "" : '""'}${cells.map(fieldOf).join(",")}\r\n`;
}

/** Semicolons and tabs are quoted too, since a spreadsheet may split at them. */
function fieldOf(text: string): string {
  return /[",;\t\r\n]/.test(text) ? `"${text.replaceAll('"', '""')}"` : text;
}
