/**
 * Saved queries. They are stored like the history, and so end with a sign-in. A user can choose to
 * keep one in this browser instead, where it is listed only under that user's name.
 */

import { signal } from "@preact/signals";
import { credentials, pageDatabase } from "../client.js";
import { quoted } from "../cypher/quoting.js";
import { statementsIn } from "../cypher/script.js";
import { hasDatabases, listedDatabase } from "../databases.js";
import { readList, writeList } from "../storage.js";
import { mayHoldPassword } from "./history.js";
import { editorDatabase, progress, running } from "./state.js";

export interface SavedQuery {
  readonly name: string;
  readonly script: string;
  /** The editor's database when it was saved. Release 0.5 did not store it. */
  readonly database?: string;
  /** True if it outlasts the user's sign-in. */
  readonly isKept: boolean;
}

/** Stands for an unknown database. None has this name, so the script ends at its `:use`. */
const UNKNOWN = "<database>";
const LIST = "saved";
/** An API key has no name under which queries could be kept. */
const KEPT_LIST = credentials?.user === undefined ? undefined : `saved.${credentials.user}`;

export const canKeep = KEPT_LIST !== undefined;
/** Ordered by name. */
export const savedQueries = signal(read());
addEventListener("storage", () => (savedQueries.value = read())); // another tab has written

/** Saves a query in place of any with its name. Returns the reason if it was not saved. */
export function save(query: SavedQuery): string | undefined {
  if (!query.script.trim()) return "The editor is empty.";
  if (mayHoldPassword(query.script) || mayHoldPassword(query.name))
    return "Text that mentions a password or sets a parameter is never stored.";
  if (statementsIn(query.script).some(({ text }) => /^:\s*use$/.test(text)))
    return "Name the database after :use, so that the query always runs in the same one.";
  return write([...others(query.name), query]) ? undefined : "The browser's storage is full.";
}

/** Returns the text for the editor. It starts with `:use` if it could run in another database. */
export function scriptOf({ script, database }: SavedQuery): string {
  const statements = statementsIn(script).map(({ text }) => text);
  if (/^:\s*use\s+\S/.test(statements[0] ?? "")) return script;
  const isAtHome =
    database === undefined
      ? listedDatabase.value !== undefined && !hasDatabases.value
      : database === pageDatabase && database === editorDatabase.value;
  // A `:use` in this script would redirect its second run, and one in a running script its first.
  const mayLeave =
    statements.some((text) => /^:\s*use\b/.test(text)) || (running.value && progress.value);
  if (isAtHome && !mayLeave) return script;
  return `:use ${database === undefined ? UNKNOWN : quoted(database)}\n${script}`;
}

export function forget(name: string): void {
  write(others(name));
}

function others(name: string): SavedQuery[] {
  return read().filter((query) => query.name !== name);
}

function read(): SavedQuery[] {
  const kept = KEPT_LIST ? readList<SavedQuery>(KEPT_LIST, localStorage) : [];
  return [...readList<SavedQuery>(LIST), ...kept]
    .filter((query) => typeof query?.name === "string" && typeof query.script === "string")
    .sort((a, b) => a.name.localeCompare(b.name));
}

function write(queries: readonly SavedQuery[]): boolean {
  const kept = queries.filter(({ isKept }) => isKept);
  const rest = queries.filter(({ isKept }) => !isKept);
  const isStored =
    (!KEPT_LIST || writeList(KEPT_LIST, kept, localStorage)) && writeList(LIST, rest);
  savedQueries.value = read();
  return isStored;
}
