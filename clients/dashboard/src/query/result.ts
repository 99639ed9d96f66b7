/** The result of one statement, command or JSON query, as a table. */

import {
  type CypherAnswer,
  type CypherNotification,
  type Entity,
  isEdge,
  isNode,
  isPath,
  type PlanStep,
  type Table,
} from "kotoba-client";
import { tableOf } from "kotoba-client/cypher";
import { usedDatabase } from "../cypher/use-clause.js";
import { plain } from "../graph/exact.js";
import { number } from "../parts.js";

export interface Result {
  readonly statement: string;
  /** The database that it came from. */
  readonly database?: string | undefined;
  readonly columns: readonly string[];
  /** The values are exact: a whole float is a `Written`. */
  readonly rows: readonly Readonly<Record<string, unknown>>[];
  /** A summary such as `2 nodes created, 1 property set`. Empty if nothing changed. */
  readonly changes: string;
  readonly truncated?: boolean;
  readonly statistics?: { readonly elapsed_ms: number; readonly scanned: number };
  readonly plan?: PlanStep | undefined;
  readonly notifications?: readonly CypherNotification[] | undefined;
}

export function resultOf(statement: string, table: Table): Result {
  const { columns, statistics, plan, notifications } = table;
  const changes = changesOf(table);
  return {
    statement,
    database: usedDatabase(statement),
    columns,
    rows: table,
    changes,
    statistics: plain(statistics),
    plan: plain(plan),
    notifications,
  };
}

/** Returns the result for the first rows of a read that was stopped. */
export function previewOf(
  statement: string,
  first: Pick<CypherAnswer, "columns" | "rows">,
): Result {
  const [{ columns }, rows] = [first, tableOf<Result["rows"][number]>(first as CypherAnswer)];
  const database = usedDatabase(statement);
  return { statement, database, columns, rows, changes: "", truncated: true };
}

/** Returns a text such as `1.5 ms, 20 read`, or an empty one for a command. */
export function costOf({ statistics }: Result): string {
  return statistics
    ? `${statistics.elapsed_ms.toFixed(1)} ms, ${number(statistics.scanned)} read`
    : "";
}

function changesOf({ statistics }: Table): string {
  const { scanned, elapsed_ms, consistency, ...changes } = statistics;
  return Object.entries(changes)
    .filter(([, count]) => count > 0)
    .map(([name, count]) => {
      const singular = name.replace("ies_", "y_").replace(/(?:(?<=x)e)?s(?=_|$)/, "");
      const words = count === 1 ? singular : name;
      return `${number(count)} ${words.replace("_", " ")}`;
    })
    .join(", ");
}

/** Returns the distinct nodes and edges in these values, at any depth of lists and maps. */
export function entitiesIn(values: readonly unknown[]): Entity[] {
  const found = new Map<string, Entity>();
  const look = (value: unknown): void => {
    if (isNode(value) || isEdge(value)) found.set(value.cid, value);
    else if (isPath(value)) [...value.nodes, ...value.edges].forEach(look);
    else if (typeof value === "object" && value && !(value instanceof Uint8Array))
      Object.values(value).forEach(look);
  };
  values.forEach(look);
  return [...found.values()];
}

/** True if a picture can show all of the result: no column holds other values than entities. */
export function isGraph({ columns, rows }: Result): boolean {
  const hasEntities = (value: unknown): boolean => entitiesIn([value]).length > 0;
  const isEmpty = (value: unknown): boolean =>
    value === null || (Array.isArray(value) && !value.length);
  return (
    rows.some(hasEntities) &&
    columns.every(
      (column) =>
        rows.some((row) => hasEntities(row[column])) || rows.every((row) => isEmpty(row[column])),
    )
  );
}
