/** State of the query page: the editor's text, and the results and messages of the last run. */

import { signal } from "@preact/signals";
import { pageDatabase } from "../client.js";
import { readList, removeList, writeList } from "../storage.js";
import type { Result } from "./result.js";

export type View = "graph" | "table" | "plan" | "json";

export interface Message {
  readonly severity: "error" | "warning" | "info";
  readonly text: string;
  /** The script that was run, and the position in it. */
  readonly at?: { readonly script: string; readonly offset: number } | undefined;
}

export const text = signal("");
/** One result for each statement that succeeded. */
export const results = signal<readonly Result[]>([]);
/** The displayed one of {@link results}. */
export const result = signal<Result>();
/** An earlier result to compare with. */
export const pinned = signal<Result>();
/** The database that the editor's statements run in, which `:use` changes. */
export const editorDatabase = signal(usedBeforeReload() ?? pageDatabase);
editorDatabase.subscribe((name) => {
  if (name === pageDatabase) removeList("used", sessionStorage);
  else writeList("used", [pageDatabase, name], sessionStorage);
});
export const messages = signal<readonly Message[]>([]);
export const view = signal<View>("graph");
/** The run in progress. */
export const running = signal<AbortController>();
/** The position of the running statement in a script of several, as in `2 of 5`. */
export const progress = signal("");

/** `:use` lasts in its tab until another database is selected for the page. */
function usedBeforeReload(): string | undefined {
  const [page, used] = readList<string>("used", sessionStorage);
  return page === pageDatabase ? used : undefined;
}

/** Puts a script into the editor without running it. */
export function load(script: string): void {
  text.value = script;
  messages.value = [];
}
