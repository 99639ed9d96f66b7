/** Client for the cluster that served this page. It fails over if that server goes down. */

import { Client, type CredentialOptions } from "kotoba-client";
import { currentToken, endSession, storedSession } from "./oidc.js";
import { root } from "./root.js";

const CREDENTIALS = "kotoba.credentials";

/** A token, an API key, or a name and password. They are stored only as long as this tab lives. */
export const credentials: CredentialOptions | undefined = storedSession()
  ? { token: currentToken }
  : (JSON.parse(sessionStorage.getItem(CREDENTIALS) ?? "null") ?? undefined);

export const DEFAULT_DATABASE = "neo4j";

/** The database that `?database=` names. Undefined for the default. */
export const database = new URLSearchParams(location.search)
  .get("database")
  ?.toLowerCase()
  // What cannot be a name becomes one that no database has, so that it does not mean the default.
  .replace(/^(?![a-z0-9][a-z0-9._-]{0,62}$)[^]*/, "invalid_name");

export const pageDatabase = database ?? DEFAULT_DATABASE;

/** Returns the URL of the current page for another database. */
export function urlOf(name: string): string {
  const url = new URL(location.href);
  url.search = name === DEFAULT_DATABASE ? "" : `?database=${name}`;
  return url.href;
}

const troubleListeners = new Set<() => void>();

const options = {
  ...credentials,
  onRetry: () => troubleListeners.forEach((listener) => listener()),
};

/** The client for the state of the cluster. It works without access to the default database. */
export const client = new Client(root, { ...options, database });

const clients = new Map<string, Client>();

export function clientOf(name: string): Client {
  const found = clients.get(name) ?? new Client(root, { ...options, database: name });
  clients.set(name, found);
  return found;
}

/** The client of the page's graph. What acts on a result uses {@link clientOf} instead. */
export const pageClient = clientOf(pageDatabase);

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
  const session = storedSession();
  sessionStorage.clear();
  if (session) void endSession(session);
  else location.reload();
}
