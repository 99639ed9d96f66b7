/** Live cluster state, polled every second and refreshed immediately on cluster events. */

import { batch, computed, signal } from "@preact/signals";
import {
  type ClusterEvent,
  type ClusterStatus,
  Forbidden,
  type Issue,
  type IssuesAnswer,
  KotobaError,
  type ListedMember,
  type MembersAnswer,
  type Partition,
  type PartitionsAnswer,
  PasswordChangeRequired,
  Unauthorized,
} from "kotoba-client";
import { client, credentials, onTrouble } from "../client.js";

const EVERY_MS = 1_000;
const EXAMINED_EVERY_MS = 4_000;
/** Poll timeout: longer than a normal response, but short enough to show a failure promptly. */
export const PATIENCE_MS = 2_500;
const HANDOVER_MS = 900;
const HAPPENED_MAX = 200;

export interface Cluster {
  readonly status: ClusterStatus;
  readonly members: readonly ListedMember[];
  readonly partitions: readonly Partition[];
  /** Partitions that have been leaderless for longer than a leader transfer takes. */
  readonly leaderless: readonly Partition[];
}

/** Undefined until the first response. */
export const cluster = signal<Cluster>();
/** The time of the last successful poll, in milliseconds, comparable to {@link clock}. */
export const seenAt = signal(0);
/** The issues that the servers report, most severe first. */
export const issues = signal<readonly Issue[]>([]);
export const isMovingPaused = computed(() =>
  issues.value.some(({ code }) => code === "rebalancing_paused"),
);
export const clock = signal(Date.now());
export const isLost = signal(false);
/** Set once the cluster refuses the credentials of this page, or their absence. */
export const refusal = signal<Unauthorized | PasswordChangeRequired>();
/** Cluster events since the page was opened, newest first. */
export const happened = signal<readonly ClusterEvent[]>([]);

export const refresh = oneAtATime(look);
/** Refreshes the issues. This is slower because it queries every server, including dead ones. */
export const examine = oneAtATime(lookCloser);

/** Serializes calls to `act`. Calls made while it is running cause one more run. */
function oneAtATime(act: () => Promise<void>): () => Promise<void> {
  let isBusy = false;
  let isAsked = false;
  return async () => {
    isAsked = true;
    if (isBusy) return;
    isBusy = true;
    while (isAsked) {
      isAsked = false;
      await act();
    }
    isBusy = false;
  };
}

async function look(): Promise<void> {
  try {
    const found = await read();
    batch(() => {
      cluster.value = found;
      seenAt.value = clock.value = Date.now();
      isLost.value = false;
    });
  } catch (error) {
    if (isRefusal(error)) refusal.value = error;
    else isLost.value = true;
  }
}

/** Returns whether only signing in again can help. A retry would count as a failed login. */
export function isRefusal(error: unknown): error is Unauthorized | PasswordChangeRequired {
  return error instanceof Unauthorized || error instanceof PasswordChangeRequired;
}

async function read(): Promise<Cluster> {
  const asked = client.using({ timeoutMs: PATIENCE_MS });
  const [status, members, partitions] = await Promise.all([
    asked.status(),
    asked.request("GET", "/v1/members") as Promise<MembersAnswer>,
    asked.request("GET", "/v1/partitions") as Promise<PartitionsAnswer>,
  ]);
  const leaderless = lastingly(partitions.partitions.filter(({ leader }) => leader === null));
  return { status, members: members.members, partitions: partitions.partitions, leaderless };
}

/** The time at which each leaderless partition was first seen without a leader. */
let since: ReadonlyMap<number, number> = new Map();

function lastingly(leaderless: readonly Partition[]): Partition[] {
  const now = Date.now();
  since = new Map(leaderless.map(({ partition }) => [partition, since.get(partition) ?? now]));
  return leaderless.filter(({ partition }) => now - (since.get(partition) ?? now) > HANDOVER_MS);
}

async function lookCloser(): Promise<void> {
  const asked = client.using({ timeoutMs: PATIENCE_MS });
  try {
    const answer = (await asked.request("GET", "/v1/issues")) as IssuesAnswer;
    issues.value = answer.issues;
  } catch (error) {
    if (!(error instanceof KotobaError)) throw error; // look() reports connection failures
  }
}

/** Applies a cluster event to the local state immediately, then refreshes from the cluster. */
export function note(event: ClusterEvent): void {
  happened.value = [event, ...happened.value].slice(0, HAPPENED_MAX);
  if (cluster.value !== undefined) cluster.value = after(event, cluster.value);
  void refresh();
  void examine();
}

const HEARD = {
  NodeSuspected: "suspected",
  NodeFailed: "failed",
  NodeRecovered: "active",
} as const;

function after({ type, node_id, partition, term = 0 }: ClusterEvent, known: Cluster): Cluster {
  if (type === "LeaderElected") {
    const lead = (one: Partition): Partition =>
      one.partition === partition && one.term < term ? { ...one, leader: node_id, term } : one;
    return { ...known, partitions: known.partitions.map(lead) };
  }
  if (type === "NodeSuspected" || type === "NodeFailed" || type === "NodeRecovered") {
    const hear = (one: ListedMember): ListedMember =>
      one.node_id === node_id ? { ...one, heard: HEARD[type] } : one;
    return { ...known, members: known.members.map(hear) };
  }
  return known;
}

export function watchCluster(): void {
  const isWatched = (): boolean => !document.hidden && !refusal.value;
  onTrouble(() => void refresh());
  void refresh();
  void examine();
  setInterval(() => {
    clock.value = Date.now();
    if (isWatched()) void refresh();
  }, EVERY_MS);
  setInterval(() => {
    if (isWatched()) void examine();
  }, EXAMINED_EVERY_MS);
  document.addEventListener("visibilitychange", () => {
    if (isWatched()) void refresh();
  });
}

/** True if this page is known to have administrator rights. */
export const isAdmin = signal(credentials === undefined);

export async function findRole(): Promise<void> {
  if (credentials === undefined) return;
  try {
    await client.request("GET", "/v1/keys");
    isAdmin.value = true;
  } catch (error) {
    if (error instanceof Forbidden || error instanceof Unauthorized) return;
    if (!(error instanceof KotobaError)) throw error;
    setTimeout(() => void findRole(), EVERY_MS);
  }
}
