/** Query history of this browser, newest first. What may hold a password is never stored. */

import { signal } from "@preact/signals";
import { readList, writeList } from "../storage.js";

const HISTORY_MAX = 30;
/**
 * Matches text that may contain a password. It errs on the safe side: a mistyped statement does not
 * parse, and any parameter may be used as a password later.
 */
const SENSITIVE = /password|\b(create|replace|alter|current)\s+user\b|:\s*params?\s+\S/i;

export const history = signal<readonly string[]>(readList("history"));

/** The text that the editor held before the user stepped into the history. */
let draft = "";

export function mayHoldPassword(text: string): boolean {
  return SENSITIVE.test(text);
}

export function remember(query: string): void {
  draft = "";
  keep([query, ...history.value.filter((one) => one !== query)].slice(0, HISTORY_MAX));
}

/** Returns the entry that is `by` steps older than `current`. After the newest comes the draft. */
export function recall(current: string, by: number): string {
  const place = history.value.indexOf(current);
  if (place < 0) draft = current;
  return place + by < 0 ? draft : (history.value[place + by] ?? current);
}

export function forgetHistory(): void {
  keep([]);
}

function keep(queries: readonly string[]): void {
  history.value = queries;
  writeList(
    "history",
    queries.filter((query) => !mayHoldPassword(query)),
  );
}
