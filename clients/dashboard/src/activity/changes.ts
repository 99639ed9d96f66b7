/** Changefeed subscription: receives each change once and distributes it to the views. */

import { batch, signal } from "@preact/signals";
import {
  type Change,
  type EventMessage,
  Forbidden,
  HistoryCollected,
  KotobaError,
} from "kotoba-client";
import { pageClient, pageDatabase } from "../client.js";
import { cluster, isRefusal, note } from "../cluster/live.js";
import { nodeTotal, recount } from "../graph/contents.js";
import { follow } from "../graph/drawing.js";

/** The time span of the charts. */
export const SECONDS = 300;
const LATEST_MAX = 50;
/** Changes are batched over this interval, which bounds the rendering cost. */
const TOGETHER_MS = 150;
const PAUSE_MS = 1_000;

export interface Seen {
  readonly change: Change;
  readonly at: number;
}

/** The latest changes, newest first. */
export const latest = signal<readonly Seen[]>([]);
export const isFeedForbidden = signal(false);
export const isPaused = signal(false);
/** Incremented every second, so that components that read {@link rateOf} re-render. */
export const beat = signal(0);

/** Ring buffers of changes per second, for each leader and (under `""`) for the whole cluster. */
class Rates {
  readonly #counts = new Map<string, Uint32Array>();
  readonly #opened = Math.floor(Date.now() / 1_000);
  #second = this.#opened;

  add(leader: string): void {
    this.turn();
    for (const name of new Set(["", leader])) {
      const counts = this.of(name);
      counts[this.#second % SECONDS] = (counts[this.#second % SECONDS] ?? 0) + 1;
    }
  }

  of(name: string): Uint32Array {
    const counts = this.#counts.get(name) ?? new Uint32Array(SECONDS);
    this.#counts.set(name, counts);
    return counts;
  }

  /** Advances the clock, clearing slots older than five minutes. */
  turn(): void {
    const now = Math.floor(Date.now() / 1_000);
    for (let second = Math.max(this.#second + 1, now - SECONDS + 1); second <= now; second += 1) {
      for (const counts of this.#counts.values()) counts[second % SECONDS] = 0;
    }
    this.#second = now;
  }

  /** Returns the counts of whole seconds, oldest first. Those before the page opened are null. */
  inOrder(name: string): (number | null)[] {
    const counts = this.of(name);
    return Array.from({ length: SECONDS - 1 }, (_, i) => {
      const second = this.#second - SECONDS + 1 + i;
      return second > this.#opened ? (counts[second % SECONDS] ?? 0) : null;
    });
  }
}

const rates = new Rates();

/** Returns the number of changes in each second, newest last. */
export function rateOf(member = ""): (number | null)[] {
  return rates.inOrder(member);
}

/** Returns the changes per second, averaged over the last five seconds. */
export function rateNow(member = ""): number {
  const recent = rateOf(member)
    .slice(-5)
    .filter((count) => count !== null);
  return recent.reduce((sum, one) => sum + one, 0) / Math.max(recent.length, 1);
}

let waiting: Change[] = [];

export async function watchChanges(): Promise<void> {
  setInterval(() => {
    rates.turn();
    beat.value += 1;
  }, 1_000);
  for (;;) {
    try {
      for await (const event of pageClient.events({ include: "entity" })) receive(event);
    } catch (error) {
      isFeedForbidden.value = error instanceof Forbidden;
      if (isFeedForbidden.value || isRefusal(error)) return;
      if (!(error instanceof KotobaError)) throw error;
      if (!(error instanceof HistoryCollected))
        await new Promise((resolve) => setTimeout(resolve, PAUSE_MS));
    }
  }
}

function receive(event: EventMessage): void {
  if (event.type === "Resolved") return;
  if (event.type !== "Change") {
    note(event);
    return;
  }
  rates.add(cluster.peek()?.partitions[event.partition]?.leader ?? "");
  if (!waiting.length) setTimeout(tell, TOGETHER_MS);
  waiting.push(event);
}

function tell(): void {
  const changes = waiting;
  waiting = [];
  batch(() => {
    recount(changes);
    follow(pageDatabase, changes);
    // Wait for the counts, because they determine the order in which labels get their styles.
    if (isPaused.value || nodeTotal.peek() === undefined) return;
    const seen = changes
      .slice(-LATEST_MAX)
      .reverse()
      .map((change) => ({ change, at: Date.now() }));
    latest.value = [...seen, ...latest.value].slice(0, LATEST_MAX);
  });
}
