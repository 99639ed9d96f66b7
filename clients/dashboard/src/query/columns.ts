/** Columns of the table and the CSV file. Nodes and relationships get one for each property. */

import { type Entity, isEdge, isNode } from "kotoba-client";
import { quoted } from "../cypher/quoting.js";
import { inReadingOrder } from "../graph/names.js";
import type { Result } from "./result.js";

export interface Column {
  readonly title: string;
  readonly valueIn: (row: Result["rows"][number]) => unknown;
  /** Set if the column holds only nodes, or only relationships. Their properties follow it. */
  readonly holds?: "nodes" | "relationships";
}

/** Entities with more distinct keys get a single column with a map. */
const PROPERTY_COLUMNS_MAX = 100;

export function columnsOf({ columns, rows }: Result): Column[] {
  return columns.flatMap((title): Column[] => {
    const own: Column = { title, valueIn: (row) => row[title] };
    const values = rows.map(own.valueIn).filter((value) => value !== null);
    const holds = values.every(isNode)
      ? "nodes"
      : values.every(isEdge)
        ? "relationships"
        : undefined;
    if (!values.length || !holds) return [own];
    return [{ ...own, holds }, ...propertyColumns(title, values as Entity[])];
  });
}

function propertyColumns(title: string, entities: readonly Entity[]): Column[] {
  const keys = new Set(entities.flatMap(({ properties }) => Object.keys(properties)));
  const propertiesIn: Column["valueIn"] = (row) => (row[title] as Entity | null)?.properties;
  if (keys.size > PROPERTY_COLUMNS_MAX)
    return [{ title: `properties(${title})`, valueIn: propertiesIn }];
  return inReadingOrder([...keys]).map((key) => ({
    title: `${title}.${quoted(key)}`,
    valueIn: (row) => Object.getOwnPropertyDescriptor(propertiesIn(row) ?? {}, key)?.value,
  }));
}
