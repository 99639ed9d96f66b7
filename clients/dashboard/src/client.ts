/** Client for the cluster that served this page. It fails over if that server goes down. */

import { Client } from "kotoba-client";

const KEY = "kotoba.key";

/** The API key, stored only for the lifetime of this tab. */
export const apiKey = sessionStorage.getItem(KEY) ?? undefined;

const troubleListeners = new Set<() => void>();

/** The page is at `/` or `/dashboard`, below the path prefix of a reverse proxy if there is one. */
const root = new URL(".", location.href).href;

export const client = new Client(root, {
  apiKey,
  onRetry: () => troubleListeners.forEach((listener) => listener()),
});

/** Calls `listener` whenever a request is retried. */
export function onTrouble(listener: () => void): void {
  troubleListeners.add(listener);
}

export function useKey(key: string): void {
  sessionStorage.clear(); // discard data from the previous key
  sessionStorage.setItem(KEY, key);
  location.reload();
}

export function forgetKey(): void {
  sessionStorage.clear();
  location.reload();
}
