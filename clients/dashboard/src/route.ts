/** The current page, which the URL fragment selects. */

import { signal } from "@preact/signals";

export const PAGES = {
  graph: "Query",
  schema: "Schema",
  statements: "Statements",
  activity: "Activity",
  cluster: "Cluster",
};
export type Page = keyof typeof PAGES;

export const page = signal(pageInUrl());
addEventListener("hashchange", () => (page.value = pageInUrl()));

export function goTo(wanted: Page): void {
  if (page.peek() !== wanted) location.hash = page.value = wanted;
}

function pageInUrl(): Page {
  const name = location.hash.slice(1);
  return Object.hasOwn(PAGES, name) ? (name as Page) : "graph";
}
