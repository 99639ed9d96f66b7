/** Sample graph of people and projects, for an empty database. */

import { signal } from "@preact/signals";
import type { Operation } from "kotoba-client";
import { DEFAULT_DATABASE, pageClient, pageDatabase } from "../client.js";
import { countAll } from "./contents.js";
import { restricted } from "./restricted.js";

const KEPT = pageDatabase === DEFAULT_DATABASE ? "kotoba.sample" : `kotoba.sample.${pageDatabase}`;

/** Names with their positions in a 320 by 250 drawing. */
export const PEOPLE = {
  Ada: [50, 56],
  Grace: [162, 32],
  Linus: [276, 62],
  Alan: [40, 174],
  Edsger: [162, 210],
  Barbara: [286, 182],
} as const;
export const PROJECTS = { Compiler: [110, 118], Kernel: [218, 122] } as const;

type Person = keyof typeof PEOPLE;
type Project = keyof typeof PROJECTS;

export const WORKS_ON: readonly (readonly [Person, Project])[] = [
  ["Ada", "Compiler"],
  ["Grace", "Compiler"],
  ["Alan", "Compiler"],
  ["Edsger", "Compiler"],
  ["Grace", "Kernel"],
  ["Linus", "Kernel"],
  ["Edsger", "Kernel"],
  ["Barbara", "Kernel"],
];
export const KNOWS: readonly (readonly [Person, Person])[] = [
  ["Ada", "Grace"],
  ["Grace", "Linus"],
];

/** The CIDs of the sample nodes that this browser loaded and can remove again. */
export const sample = signal<readonly string[]>([]);

/** Checks which sample nodes still exist. They may be deleted, or the cluster replaced. */
export async function findSample(): Promise<void> {
  if (restricted.peek().has(pageDatabase)) return;
  const kept = JSON.parse(localStorage.getItem(KEPT) ?? "[]") as string[];
  if (kept.length) keep((await pageClient.getMany(kept)).map(({ cid }) => cid));
}

export async function loadSample(): Promise<void> {
  const make = (label: string, names: object): Operation[] =>
    Object.keys(names).map((name) => ({
      op: "create_node",
      ref: name,
      labels: [label],
      properties: { name },
    }));
  const join = (label: string, pairs: readonly (readonly [string, string])[]): Operation[] =>
    pairs.map(([source, target]) => ({
      op: "create_edge",
      label,
      source_cid: `$${source}`,
      target_cid: `$${target}`,
    }));
  const nodes = [...make("Person", PEOPLE), ...make("Project", PROJECTS)];
  const answers = await pageClient.transact([
    ...nodes,
    ...join("WORKS_ON", WORKS_ON),
    ...join("KNOWS", KNOWS),
  ]);
  keep(answers.slice(0, nodes.length).map(({ cid }) => cid));
  await countAll();
}

export async function removeSample(): Promise<void> {
  await findSample();
  await pageClient.transact(
    sample.value.map((cid) => ({ op: "delete_node", cid, detach: true }) as const),
  );
  keep([]);
}

function keep(cids: readonly string[]): void {
  sample.value = cids;
  localStorage.setItem(KEPT, JSON.stringify(cids));
}
