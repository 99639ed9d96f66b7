/** Load charts: the cluster's statements per second, their errors and their p95 latency. */

import type { ListedMember } from "kotoba-client";
import { Chart } from "../activity/chart.js";
import { rounded } from "../parts.js";
import { isForbidden, type Load, loads, readings, STEP_S } from "./usage.js";
import { isSilent } from "./verdict.js";

const FIGURES: readonly (readonly [keyof Load, string, string])[] = [
  ["statements", "Cypher statements", "per second"],
  ["errors", "Failed statements", "per second"],
  ["p95Ms", "p95 latency", "ms"],
];

export function LoadCharts({ members }: { members: readonly ListedMember[] }) {
  if (isForbidden.value) return null;
  const now = loads.value.at(-1);
  const omitted = members.filter((member) => {
    const reading = readings.value.get(member.member_id);
    return !isSilent(member) && !(reading?.isCurrent && reading.rates);
  });
  return (
    <div class="load">
      {FIGURES.map(([name, title, unit]) => {
        const value = now?.[name] ?? null;
        return (
          <section key={name} aria-label={title}>
            <h2>
              {title}
              {now && omitted.length > 0 && (
                <span>without {omitted.map(({ node_id }) => node_id).join(", ")}</span>
              )}
            </h2>
            <p>
              <b class={name === "errors" && value ? "wrong" : ""}>
                {value === null ? "–" : rounded(value)}
              </b>{" "}
              {unit}
            </p>
            <Chart
              values={loads.value.map((load) => load?.[name] ?? null)}
              stepS={STEP_S}
              label={`${title} over five minutes`}
              isCompact
            />
          </section>
        );
      })}
    </div>
  );
}
