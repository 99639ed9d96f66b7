/** Browser storage for the history and settings. */

import { credentials } from "./client.js";

/** What a user or an API key stores is private, so it is cleared along with the credentials. */
const storage = credentials === undefined ? localStorage : sessionStorage;

export function readList<Item>(name: string, store = storage): Item[] {
  try {
    const list: unknown = JSON.parse(store.getItem(`kotoba.${name}`) ?? "[]");
    return Array.isArray(list) ? list : [];
  } catch {
    return [];
  }
}

/** Returns false if the storage is full. */
export function writeList(name: string, list: readonly unknown[], store = storage): boolean {
  try {
    store.setItem(`kotoba.${name}`, JSON.stringify(list));
    return true;
  } catch {
    return false;
  }
}

export function removeList(name: string, store = storage): void {
  store.removeItem(`kotoba.${name}`);
}
