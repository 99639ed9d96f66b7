/**
 * Saved queries. They are stored like the history, and so end with a sign-in. A user can choose to
 * keep one in this browser instead, where it is listed only under that user's name.
 */

import { signal } from "@preact/signals";
import { credentials } from "../client.js";
import { readList, writeList } from "../storage.js";
import { mayHoldPassword } from "./history.js";

export interface SavedQuery {
  readonly name: string;
  readonly script: string;
  /** True if it outlasts the user's sign-in. */
  readonly isKept: boolean;
}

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
  return write([...others(query.name), query]) ? undefined : "The browser's storage is full.";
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
