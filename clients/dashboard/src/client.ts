/** The cluster that has served this page. When the node that did so is lost, the others answer. */

import { Client } from "kotoba-client";

const KEY = "kotoba.key";

/** For this tab alone, and gone with it. */
export const apiKey = sessionStorage.getItem(KEY) ?? undefined;

const troubleListeners = new Set<() => void>();

/** The page is at `/` or `/dashboard`, below the path prefix of a reverse proxy if there is one. */
const root = new URL(".", location.href).href;

export const client = new Client(root, {
  apiKey,
  onRetry: () => troubleListeners.forEach((listener) => listener()),
});

/** Calls `listener` whenever a node has not answered as it should. */
export function onTrouble(listener: () => void): void {
  troubleListeners.add(listener);
}

export function useKey(key: string): void {
  sessionStorage.clear(); // of what another one was used for
  sessionStorage.setItem(KEY, key);
  location.reload();
}

export function forgetKey(): void {
  sessionStorage.clear();
  location.reload();
}
