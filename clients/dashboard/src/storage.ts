/** Browser storage for the history and settings. */

import { credentials } from "./client.js";

/** What a user or an API key stores is private, so it is cleared along with the credentials. */
const storage = credentials === undefined ? localStorage : sessionStorage;

export function readList<Item>(name: string): Item[] {
  try {
    const list: unknown = JSON.parse(storage.getItem(`kotoba.${name}`) ?? "[]");
    return Array.isArray(list) ? list : [];
  } catch {
    return [];
  }
}

export function writeList(name: string, list: readonly unknown[]): void {
  try {
    storage.setItem(`kotoba.${name}`, JSON.stringify(list));
  } catch {
    // The storage is full. The list lasts until the page is closed.
  }
}
