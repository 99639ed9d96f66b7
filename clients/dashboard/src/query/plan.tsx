/** The query plan as a tree. Rows flow upwards, and a line's thickness shows their number. */

import type { PlanStep } from "kotoba-client";
import { count, number } from "../parts.js";

const EXECUTIONS = { columns: "on columns", rows: "row by row", both: "on columns and rows" };

export function Plan({ plan, label = "The plan" }: { plan: PlanStep; label?: string }) {
  return (
    <div class="plan" tabIndex={0} role="region" aria-label={label}>
      <Step step={plan} totalMs={timeOf(plan)} />
    </div>
  );
}

function Step({ step, totalMs }: { step: PlanStep; totalMs: number }) {
  const { name, details, scanned, time_ms, execution, children } = step;
  const percent = totalMs && (100 * (time_ms ?? 0)) / totalMs;
  return (
    <div class="step">
      <div class="operator">
        <b>{name}</b>
        <span>{rowsOf(step)}</span>
        <code>{details}</code>
        <span>
          {[
            execution && EXECUTIONS[execution],
            scanned && `${number(scanned)} read`,
            typeof time_ms === "number" && `${time_ms.toFixed(2)} ms (${Math.round(percent)} %)`,
          ]
            .filter(Boolean)
            .join(" · ")}
        </span>
        <i class="share" style={{ width: `${percent}%` }} />
      </div>
      {children.length > 0 && (
        <ul>
          {children.map((child, i) => (
            <li key={i} style={{ "--flow": `${thicknessOf(child)}px` }}>
              <Step step={child} totalMs={totalMs} />
            </li>
          ))}
        </ul>
      )}
    </div>
  );
}

/** Returns the time of an operator and all its inputs. */
function timeOf({ time_ms, children }: PlanStep): number {
  return children.reduce((sum, child) => sum + timeOf(child), time_ms ?? 0);
}

function rowsOf({ rows, estimated_rows }: PlanStep): string {
  const estimate = estimated_rows === null ? undefined : Math.round(estimated_rows);
  if (rows === null) return estimate === undefined ? "" : `${count(estimate, "row")} estimated`;
  return count(rows, "row") + (estimate === undefined ? "" : ` (${number(estimate)} estimated)`);
}

function thicknessOf({ rows, estimated_rows }: PlanStep): number {
  return Math.min(24, Math.round(2 + 4 * Math.log10(1 + (rows ?? estimated_rows ?? 0))));
}
