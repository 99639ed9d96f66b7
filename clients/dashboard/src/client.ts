/** Client for the cluster that served this page. It fails over if that server goes down. */

import { Client, type CredentialOptions } from "kotoba-client";

const CREDENTIALS = "kotoba.credentials";

/** The API key, or the name and password. They are stored only for the lifetime of this tab. */
export const credentials: CredentialOptions | undefined =
  JSON.parse(sessionStorage.getItem(CREDENTIALS) ?? "null") ?? undefined;

const troubleListeners = new Set<() => void>();

/** The page is at `/` or `/dashboard`, below the path prefix of a reverse proxy if there is one. */
export const root = new URL(".", location.href).href;

export const client = new Client(root, {
  ...credentials,
  onRetry: () => troubleListeners.forEach((listener) => listener()),
});

/** Calls `listener` whenever a request is retried. */
export function onTrouble(listener: () => void): void {
  troubleListeners.add(listener);
}

export function signIn(given: CredentialOptions): void {
  sessionStorage.clear(); // discard data from the previous user or key
  sessionStorage.setItem(CREDENTIALS, JSON.stringify(given));
  location.reload();
}

export function signOut(): void {
  sessionStorage.clear();
  location.reload();
}
