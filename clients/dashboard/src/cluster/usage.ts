/** Resource usage of the servers: polls their counters, and turns two readings into rates. */

import { batch, signal } from "@preact/signals";
import { type ClusterUsage, Forbidden, KotobaError, type ServerUsage } from "kotoba-client";
import { SECONDS } from "../activity/changes.js";
import { client } from "../client.js";
import { poll } from "../poll.js";
import { PATIENCE_MS, refusal } from "./live.js";

export const STEP_S = 2;
const STEPS = SECONDS / STEP_S;
/** Readings that are further apart, as after a hidden tab, give no rate. */
const INTERVAL_S_MAX = 10;
const QUANTILE = 0.95;

/** What a server did between two readings. */
export interface Rates {
  /** The cores that its process kept busy. */
  readonly cores: number | null;
  readonly statements: number;
  readonly errors: number;
  /** The number of statements by the upper bound of their duration, in milliseconds. */
  readonly durations: readonly (readonly [number, number])[];
}

export interface Reading {
  readonly usage: ServerUsage;
  readonly rates: Rates | undefined;
  /** False if the server has missed the latest poll. */
  readonly isCurrent: boolean;
}

/** The statements of the servers that have rates. */
export interface Load {
  readonly statements: number;
  readonly errors: number;
  readonly p95Ms: number | null;
}

/** The last reading of each server, by member id. */
export const readings = signal<ReadonlyMap<string, Reading>>(new Map());
/** One value for each step of the last five minutes, newest last. Null was not measured. */
export const loads = signal<readonly (Load | null)[]>(Array(STEPS).fill(null));
/** True if the user's privileges allow no readings. */
export const isForbidden = signal(false);

export function watchUsage(): void {
  let chartedUntil = performance.now();
  poll(async () => {
    if (refusal.peek() || isForbidden.peek()) return;
    const servers = await read();
    const steps = Math.max(1, Math.round((performance.now() - chartedUntil) / 1_000 / STEP_S));
    chartedUntil += steps * STEP_S * 1_000;
    batch(() => {
      readings.value = updated(readings.value, servers);
      const added = Array<Load | null>(Math.min(steps, STEPS)).fill(loadOf(readings.value));
      loads.value = [...loads.value, ...added].slice(-STEPS);
    });
  }, STEP_S * 1_000);
}

async function read(): Promise<readonly ServerUsage[]> {
  try {
    const answer = await client.using({ timeoutMs: PATIENCE_MS }).request("GET", "/v1/usage");
    return (answer as ClusterUsage).servers;
  } catch (error) {
    if (!(error instanceof KotobaError)) throw error; // the health banner reports the others
    if (error instanceof Forbidden) isForbidden.value = true;
    return [];
  }
}

function updated(
  before: ReadonlyMap<string, Reading>,
  servers: readonly ServerUsage[],
): Map<string, Reading> {
  const after = new Map([...before].map(([id, last]) => [id, { ...last, isCurrent: false }]));
  for (const usage of servers) {
    const last = before.get(usage.member_id)?.usage;
    after.set(usage.member_id, { usage, rates: last && ratesOf(last, usage), isCurrent: true });
  }
  return after;
}

/** Returns undefined if the server has restarted between the readings. */
function ratesOf(before: ServerUsage, now: ServerUsage): Rates | undefined {
  const increase = (name: "uptime_s" | "cpu_s" | "statements" | "statement_errors"): number =>
    (now[name] ?? Number.NaN) - (before[name] ?? Number.NaN);
  const seconds = increase("uptime_s");
  const cpuS = increase("cpu_s");
  const isContinuous = seconds > 0 && seconds <= INTERVAL_S_MAX && increase("statements") >= 0;
  if (!isContinuous || cpuS < 0) return undefined;
  const earlier = new Map(before.statement_durations.map(({ upto_ms, count }) => [upto_ms, count]));
  return {
    cores: Number.isNaN(cpuS) ? null : cpuS / seconds,
    statements: increase("statements") / seconds,
    errors: increase("statement_errors") / seconds,
    durations: now.statement_durations.map(({ upto_ms, count }) => [
      upto_ms,
      count - (earlier.get(upto_ms) ?? 0),
    ]),
  };
}

function loadOf(servers: ReadonlyMap<string, Reading>): Load | null {
  const all = [...servers.values()].flatMap(({ rates, isCurrent }) =>
    isCurrent && rates ? [rates] : [],
  );
  if (all.length === 0) return null;
  return {
    statements: all.reduce((sum, { statements }) => sum + statements, 0),
    errors: all.reduce((sum, { errors }) => sum + errors, 0),
    p95Ms: quantileOf(all.flatMap(({ durations }) => durations)),
  };
}

/** Merges the servers' histograms, because their percentiles cannot be averaged. */
function quantileOf(durations: Rates["durations"]): number | null {
  let remaining = QUANTILE * durations.reduce((sum, [, count]) => sum + count, 0);
  if (remaining <= 0) return null;
  for (const [uptoMs, count] of [...durations].sort(([a], [b]) => a - b)) {
    remaining -= count;
    if (remaining <= 0) return uptoMs;
  }
  return null;
}
