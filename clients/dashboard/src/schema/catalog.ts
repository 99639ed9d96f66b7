/** Cached names from the database, for completion. A failed lookup yields no names. */

import { KotobaError } from "kotoba-client";
import { clientOf, pageDatabase } from "../client.js";
import { quoted } from "../cypher/quoting.js";
import { OWN } from "../statements/own.js";

export interface Routine {
  readonly name: string;
  readonly signature: string;
  readonly description: string;
}

const SAMPLE = 200;
const KEYS_FRESH_MS = 30_000;
const TIMEOUT_MS = 5_000;

const cache = new Map<string, { readonly at: number; readonly rows: Promise<unknown[]> }>();

export function functions(): Promise<Routine[]> {
  return cached(`SHOW FUNCTIONS YIELD name, signature, description RETURN *, ${OWN}`, Infinity);
}

export function procedures(): Promise<Routine[]> {
  return cached(`SHOW PROCEDURES YIELD name, signature, description RETURN *, ${OWN}`, Infinity);
}

/** Returns the property keys in a sample of a label or relationship type, or of the whole graph. */
export async function propertyKeys(
  label: string | undefined,
  isType = false,
  database = pageDatabase,
): Promise<string[]> {
  const statement =
    label === undefined
      ? `CALL db.propertyKeys() YIELD propertyKey AS key RETURN key, ${OWN}`
      : `MATCH ${isType ? `()-[e:${quoted(label)}]->()` : `(e:${quoted(label)})`} ` +
        `WITH e LIMIT ${SAMPLE} UNWIND keys(e) AS key RETURN DISTINCT key, ${OWN} ORDER BY key`;
  return (await cached<{ key: string }>(statement, KEYS_FRESH_MS, database)).map(({ key }) => key);
}

/** Drops the cache, after a write that may have added names. */
export function forgetCatalog(): void {
  cache.clear();
}

function cached<Row>(statement: string, freshMs: number, database = pageDatabase): Promise<Row[]> {
  const key = `${database} ${statement}`;
  const known = cache.get(key);
  if (known && Date.now() - known.at < freshMs) return known.rows as Promise<Row[]>;
  const rows = clientOf(database)
    .using({ timeoutMs: TIMEOUT_MS })
    .cypher<Row>(statement)
    .catch((error: unknown) => {
      if (!(error instanceof KotobaError)) throw error;
      cache.delete(key);
      return [];
    });
  cache.set(key, { at: Date.now(), rows });
  return rows;
}
