/** The database selector. Choosing loads the page again, so that no view keeps another's data. */

import { computed, signal } from "@preact/signals";
import { type Database, KotobaError } from "kotoba-client";
import { client, database, pageDatabase, urlOf } from "./client.js";
import { refusal } from "./cluster/live.js";

const EVERY_MS = 5_000;

/** The databases that the user may access. Undefined until they are known. */
const permitted = signal<readonly Database[]>();

/** The page's database, once it is known. */
export const listedDatabase = computed(() =>
  permitted.value?.find(({ name, aliases = [] }) => [name, ...aliases].includes(pageDatabase)),
);

/** True if the page must say which database it means. */
export const hasDatabases = computed(
  () => database !== undefined || (permitted.value?.length ?? 0) > 1,
);

/** True if the page's database does not exist, or is not permitted. */
export const isDatabaseMissing = computed(
  () => permitted.value !== undefined && listedDatabase.value === undefined,
);

async function findDatabases(): Promise<void> {
  try {
    permitted.value = (await client.databases()).filter(
      ({ state }) => state === "online" || state === "restoring",
    );
  } catch (error) {
    if (!(error instanceof KotobaError)) throw error; // the health banner reports it
  }
  const [first] = permitted.peek() ?? [];
  if (database === undefined && isDatabaseMissing.peek() && first)
    location.replace(urlOf(first.name));
}

export function watchDatabases(): void {
  void findDatabases();
  setInterval(() => {
    if (!document.hidden && !refusal.peek()) void findDatabases();
  }, EVERY_MS);
}

export function DatabaseSelector() {
  const names = permitted.value?.map(({ name }) => name) ?? [];
  if (!hasDatabases.value) return null;
  return (
    <select
      class="database"
      aria-label="Database"
      value={pageDatabase}
      onChange={({ currentTarget }) => {
        location.assign(urlOf(currentTarget.value));
        currentTarget.value = pageDatabase; // loading may be cancelled, or undone with Back
      }}
    >
      {[...new Set([...names, pageDatabase])].sort().map((name) => (
        <option key={name} value={name} disabled={!names.includes(name)}>
          {name}
        </option>
      ))}
    </select>
  );
}

export function MissingDatabase() {
  return (
    <main class="missing">
      <div role="alert">
        <h1>No database {pageDatabase}</h1>
        <p>
          It does not exist, or you may not access it.{" "}
          {permitted.value?.length
            ? "Choose another one above."
            : "Ask an administrator for a role."}
        </p>
      </div>
    </main>
  );
}
