/** The expiry policies of the page's database, with their progress. */

import { type ReadonlySignal, useSignal } from "@preact/signals";
import { Forbidden, KotobaError } from "kotoba-client";
import { useEffect } from "preact/hooks";
import { pageClient, pageDatabase } from "../client.js";
import { restricted } from "../graph/restricted.js";
import { number } from "../parts.js";
import { poll } from "../poll.js";
import { OWN } from "../statements/own.js";

interface Policy {
  readonly name: string;
  readonly afterS: number;
  readonly overdueS: number;
  readonly lastRunMs: number | null;
  readonly deleted: number;
  readonly error: string | null;
}

const REFRESH_MS = 5_000;
const BEHIND_S = 300;
const LIST =
  "CALL kotoba.expiry.list() YIELD name, after, lastRunAt, deleted, error, overdue " +
  "RETURN name, deleted, error, lastRunAt.epochMillis AS lastRunMs, " +
  "after.days * 86400 + after.seconds AS afterS, " +
  `overdue.days * 86400 + overdue.seconds AS overdueS, ${OWN}`;

/** Polls the policies. A refusal is audited, so it is not repeated. */
export function usePolicies(): ReadonlySignal<readonly Policy[]> {
  const policies = useSignal<readonly Policy[]>([]);
  useEffect(() => {
    let isRefused = restricted.peek().has(pageDatabase);
    return poll(async () => {
      try {
        if (!isRefused) policies.value = await pageClient.cypher<Policy>(LIST);
      } catch (error) {
        if (!(error instanceof KotobaError)) throw error;
        isRefused = error instanceof Forbidden;
      }
    }, REFRESH_MS);
  }, []);
  return policies;
}

export function PolicyRow({ name, afterS, overdueS, lastRunMs, deleted, error }: Policy) {
  return (
    <li>
      <code>{name}</code>
      <span class="count">after {timeSpan(afterS)}</span>
      <p>
        {number(deleted)} deleted
        {lastRunMs !== null && ` · swept at ${new Date(lastRunMs).toLocaleTimeString()}`}
        {overdueS >= BEHIND_S && <span class="wrong"> · {timeSpan(overdueS)} behind</span>}
      </p>
      {error && (
        <p>
          <span class="wrong">{error}</span>
        </p>
      )}
    </li>
  );
}

/** Formats a duration in its two largest units, such as "1 h 30 min". */
function timeSpan(seconds: number): string {
  const parts = {
    d: seconds / 86_400,
    h: (seconds / 3_600) % 24,
    min: (seconds / 60) % 60,
    s: seconds % 60,
  };
  const texts = Object.entries(parts)
    .filter(([, count]) => count >= 1)
    .map(([unit, count]) => `${number(Math.floor(count))} ${unit}`);
  return texts.slice(0, 2).join(" ") || "0 s";
}
