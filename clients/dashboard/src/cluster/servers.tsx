/** Server table: the health, release and uptime of each server, and its CPU, memory and disk. */

import type { ClusterStatus, ListedMember, ServerUsage } from "kotoba-client";
import type { ComponentChildren } from "preact";
import { count, rounded, sizeOf } from "../parts.js";
import { type Cluster, issues } from "./live.js";
import { durationOf, stateOf } from "./member.js";
import { shown } from "./shown.js";
import { isForbidden, type Rates, type Reading, readings } from "./usage.js";
import { isSilent } from "./verdict.js";

type Tone = "well" | "caution" | "trouble";

/** One thread runs the statements of a server, so it is saturated near one core. */
const BUSY_CORES = 0.9;
/** Caches fill most of the budget by design, but a server aims to stay below this share. */
const TIGHT_MEMORY = 0.95;
const DISK_TONES = {
  ok: "well",
  nearly_full: "caution",
  full: "trouble",
  failed: "trouble",
} as const;

export function Servers({ known: { members, status } }: { known: Cluster }) {
  if (isForbidden.value) return <OwnServer status={status} />;
  return (
    <div class="servers" tabIndex={0} role="region" aria-label="Resource usage">
      <table>
        <thead>
          <tr>
            {["Server", "Health", "Release", "Uptime", "Statements/s", "CPU", "Memory", "Disk"].map(
              (title) => (
                <th key={title} scope="col">
                  {title}
                </th>
              ),
            )}
          </tr>
        </thead>
        <tbody>
          {members.map((member) => (
            <Row
              key={member.member_id}
              member={member}
              reading={readings.value.get(member.member_id)}
            />
          ))}
        </tbody>
      </table>
    </div>
  );
}

/** Stands in for the table, with what the status tells every user. */
function OwnServer({ status: { node_id, version, storage } }: { status: ClusterStatus }) {
  return (
    <p class="own-server">
      <span>
        <b>{node_id}</b> runs release {version}, and has {sizeOf(storage.disk_free_bytes)} of free
        disk space.
      </span>
      <span class="quiet">
        Load and resource usage are shown only to users who may read all databases in full.
      </span>
    </p>
  );
}

function Row({ member, reading }: { member: ListedMember; reading: Reading | undefined }) {
  const [tone, health] = healthOf(member, reading);
  return (
    <tr class={reading?.isCurrent ? "" : "stale"}>
      <th scope="row">
        <button type="button" class="bare" onClick={() => (shown.value = member)}>
          {member.node_id}
        </button>
      </th>
      <td class={`health ${tone}`}>{health}</td>
      <td>{reading?.usage.version ?? "–"}</td>
      {isSilent(member) || reading === undefined ? (
        <td colSpan={5} class="quiet">
          {isSilent(member) ? `Last heard ${durationOf(member.silent_s)} ago` : "–"}
        </td>
      ) : (
        <Figures {...reading} />
      )}
    </tr>
  );
}

function healthOf(member: ListedMember, reading: Reading | undefined): [Tone, string] {
  if (isSilent(member)) return ["trouble", stateOf(member)];
  const disk = reading?.usage.disk_state ?? "ok";
  if (disk !== "ok") return [DISK_TONES[disk], `disk ${disk.replace("_", " ")}`];
  if (reading?.isCurrent === false) return ["caution", "no recent figures"];
  const own = issues.value.filter(
    ({ nodes, severity, code }) =>
      severity !== "notice" && code !== "member_silent" && nodes.includes(member.node_id),
  );
  if (own.length === 0) return [member.state === "active" ? "well" : "caution", stateOf(member)];
  const isCritical = own.some(({ severity }) => severity === "critical");
  return [isCritical ? "trouble" : "caution", count(own.length, "issue")];
}

function Figures({ usage, rates }: Reading) {
  return (
    <>
      <td>{durationOf(Math.floor(usage.uptime_s))}</td>
      <td>{rates ? rounded(rates.statements) : "–"}</td>
      <td class="gauge">
        <Cpu cores={rates?.cores ?? null} />
      </td>
      <td class="gauge">
        <Memory {...usage} />
      </td>
      <td class="gauge">
        <Disk {...usage} />
      </td>
    </>
  );
}

function Cpu({ cores }: Pick<Rates, "cores">) {
  if (cores === null) return <>–</>;
  return (
    <Gauge share={cores} tone={cores < BUSY_CORES ? "well" : "caution"}>
      {Math.round(100 * cores)} % <span>of a core</span>
    </Gauge>
  );
}

function Memory({ memory_bytes: used, memory_budget_bytes: budget }: ServerUsage) {
  if (used == null) return <>–</>;
  if (budget == null) return <>{sizeOf(used)}</>;
  return (
    <Gauge share={used / budget} tone={used / budget < TIGHT_MEMORY ? "well" : "caution"}>
      {sizeOf(used)} <span>of {sizeOf(budget)} budget</span>
    </Gauge>
  );
}

function Disk({
  disk_bytes: store,
  disk_free_bytes: free,
  disk_capacity_bytes,
  disk_state,
}: ServerUsage) {
  const text = (
    <>
      {sizeOf(free)} free <span>· store {sizeOf(store)}</span>
    </>
  );
  if (!disk_capacity_bytes) return text;
  return (
    <Gauge share={1 - free / disk_capacity_bytes} tone={DISK_TONES[disk_state]}>
      {text}
    </Gauge>
  );
}

/** A figure above a bar, of which `share` is filled. */
function Gauge({
  share,
  tone,
  children,
}: {
  share: number;
  tone: Tone;
  children: ComponentChildren;
}) {
  return (
    <>
      {children}
      <div class={`bar ${tone}`} aria-hidden="true">
        <i style={{ width: `${100 * Math.min(share, 1)}%` }} />
      </div>
    </>
  );
}
