/** The numeric columns of the statement table. */

import type { StatementSummary } from "kotoba-client";
import { number, rounded } from "../parts.js";

export interface Measure {
  readonly title: string;
  readonly valueIn: (summary: StatementSummary) => number;
  readonly format: (value: number) => string;
}

export const TOTAL_TIME: Measure = {
  title: "Total time",
  valueIn: ({ total_ms }) => total_ms,
  format: timeText,
};

export const MEASURES: readonly Measure[] = [
  TOTAL_TIME,
  { title: "Calls", valueIn: ({ calls }) => calls, format: number },
  { title: "Mean", valueIn: ({ mean_ms }) => mean_ms, format: timeText },
  { title: "p99", valueIn: ({ p99_ms }) => p99_ms, format: timeText },
  { title: "Waiting", valueIn: ({ wait_ms }) => wait_ms, format: timeText },
  { title: "Rows read", valueIn: ({ rows_read }) => rows_read, format: number },
  {
    title: "Read per call",
    valueIn: ({ rows_read, calls }) => rows_read / Math.max(calls, 1),
    format: rounded,
  },
  { title: "Returned", valueIn: ({ rows_returned }) => rows_returned, format: number },
  { title: "Retries", valueIn: ({ retries }) => retries, format: number },
  { title: "Errors", valueIn: ({ errors }) => errors, format: number },
];

export function timeText(ms: number): string {
  return ms < 1_000 ? `${rounded(ms)} ms` : `${rounded(ms / 1_000)} s`;
}
