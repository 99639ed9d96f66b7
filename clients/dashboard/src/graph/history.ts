/** Query history of this browser, newest first. */

import { signal } from "@preact/signals";
import { apiKey } from "../client.js";

/** Queries run with an API key are private to it, so they are cleared along with the key. */
const kept = apiKey === undefined ? localStorage : sessionStorage;
const HISTORY = "kotoba.history";
const HISTORY_MAX = 30;

export const history = signal<readonly string[]>(readHistory());

function readHistory(): string[] {
  try {
    return JSON.parse(kept.getItem(HISTORY) ?? "[]") as string[];
  } catch {
    return [];
  }
}

export function remember(query: string): void {
  keep([query, ...history.value.filter((one) => one !== query)].slice(0, HISTORY_MAX));
}

export function forgetHistory(): void {
  keep([]);
}

function keep(queries: readonly string[]): void {
  history.value = queries;
  kept.setItem(HISTORY, JSON.stringify(queries));
}
