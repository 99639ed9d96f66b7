/** The p99 latency of HTTP and Bolt graph requests on this server, from its Prometheus histogram. */

import { signal } from "@preact/signals";
import { Forbidden, KotobaError } from "kotoba-client";
import { client } from "../client.js";
import { cluster, refusal } from "../cluster/live.js";

export const EVERY_S = 5;
const SHOWN = 60;
const QUANTILE = 0.99;
const GRAPH = /^bolt$|^\/v1\/(operations|transactions|query|nodes|edges|cypher$)/;
const BUCKET =
  /^kotoba_http_request_duration_seconds_bucket\{le="([^"]+)",route="([^"]+)"\} (\S+)$/gm;

/** Latencies in milliseconds, newest last. Null marks an interval without requests. */
export const latencies = signal<readonly (number | null)[]>(Array(SHOWN).fill(null));
export const latency = signal<number | null>(null);
/** True if the user may not read the metrics, which add up all databases. */
export const isLatencyForbidden = signal(false);

export function watchLatency(): void {
  let last: { server: string; counts: ReadonlyMap<number, number> } | undefined;
  const look = async (): Promise<void> => {
    const server = cluster.peek()?.status.node_id ?? "";
    const counts = countsIn((await client.request("GET", "/metrics")) as string);
    const found = last?.server === server ? quantileOf(last.counts, counts) : null;
    last = { server, counts };
    latencies.value = [...latencies.value.slice(1), found];
    latency.value = found ?? latency.value;
  };
  const timer = setInterval(() => {
    if (document.hidden || refusal.peek()) return;
    look().catch((error: unknown) => {
      if (!(error instanceof KotobaError)) throw error; // the health banner reports it
      if (!(error instanceof Forbidden)) return;
      isLatencyForbidden.value = true;
      clearInterval(timer);
    });
  }, EVERY_S * 1_000);
}

/** Returns cumulative request counts by bucket upper bound, in seconds. */
function countsIn(metrics: string): Map<number, number> {
  const counts = new Map<number, number>();
  for (const [, bound, route = "", count] of metrics.matchAll(BUCKET)) {
    if (!GRAPH.test(route)) continue;
    const seconds = bound === "+Inf" ? Number.POSITIVE_INFINITY : Number(bound);
    counts.set(seconds, (counts.get(seconds) ?? 0) + Number(count));
  }
  return counts;
}

/** Estimates the quantile as Prometheus does, by linear interpolation within the bucket. */
function quantileOf(
  before: ReadonlyMap<number, number>,
  now: ReadonlyMap<number, number>,
): number | null {
  const counts = [...now]
    .sort(([a], [b]) => a - b)
    .map(([bound, count]) => [bound, count - (before.get(bound) ?? 0)] as const);
  const total = counts.at(-1)?.[1] ?? 0;
  if (total <= 0) return null;
  let [lower, below] = [0, 0];
  for (const [bound, count] of counts) {
    if (count >= QUANTILE * total) {
      if (!Number.isFinite(bound)) return lower * 1_000;
      return (
        1_000 * (lower + ((bound - lower) * (QUANTILE * total - below)) / (count - below || 1))
      );
    }
    [lower, below] = [bound, count];
  }
  return null;
}
