/** Panel for one server: its state, recent events, advice and actions. */

import { useSignal } from "@preact/signals";
import type { ListedMember } from "kotoba-client";
import { client } from "../client.js";
import { WarningIcon } from "../icons.js";
import { Command, Confirm, Panel, Time, count } from "../parts.js";
import { Issues } from "./issues.js";
import { cluster, happened, isAdmin, issues, refresh } from "./live.js";
import { shown } from "./shown.js";
import { sayEvents } from "./story.js";
import { isSilent } from "./verdict.js";

export function MemberPanel({ member }: { member: ListedMember }) {
  const isGone = isSilent(member);
  const own = sayEvents(
    happened.value.filter(
      ({ node_id, type }) => node_id === member.node_id && type !== "LeaderElected",
    ),
  );
  return (
    <Panel
      label={member.node_id}
      symbol={isGone && <WarningIcon size={18} />}
      title={member.node_id}
      text={`${member.address}${isGone ? `, silent for ${durationOf(member.silent_s)}` : ""}`}
      onClose={() => (shown.value = undefined)}
    >
      <dl class="properties">
        <dt>state</dt>
        <dd>{stateOf(member)}</dd>
        <dt>leads</dt>
        <dd>{count(member.leads, "partition")}</dd>
        <dt>copies</dt>
        <dd>{member.replicas}</dd>
        <dt>zone</dt>
        <dd>{member.zone ?? "none"}</dd>
      </dl>
      {own.length > 0 && (
        <>
          <h3>What happened</h3>
          <ol class="story">
            {own.slice(0, 6).map((one) => (
              <li key={one.id}>
                <Time at={one.at} /> <span>{one.text}</span>
              </li>
            ))}
          </ol>
        </>
      )}
      <Advice member={member} />
      {isAdmin.value && <MemberActions member={member} />}
    </Panel>
  );
}

function Advice({ member }: { member: ListedMember }) {
  const { node_id, address } = member;
  // The panel already shows that the server is unresponsive.
  const others = issues.value.filter(
    ({ code, nodes }) => code !== "member_silent" && nodes.includes(node_id),
  );
  const answering = cluster.value?.members.filter((one) => !isSilent(one)) ?? [];
  return (
    <>
      {isSilent(member) && (
        <>
          <h3>What to do</h3>
          <p>Start it again as before. It catches up by itself.</p>
          <Command>{startCommand(node_id, address, answering)}</Command>
          <p>Is its disk lost? Remove it, then start it with an empty folder.</p>
        </>
      )}
      <Issues issues={others} />
    </>
  );
}

/** Builds the command that starts a server. One peer is enough to discover the others. */
export function startCommand(
  node: string,
  address: string,
  [peer]: readonly ListedMember[],
): string {
  return `kotoba-cluster --node-id=${node} \\\n  --address=${address} \\\n  --peers=${peer?.address}`;
}

function MemberActions({ member }: { member: ListedMember }) {
  const isAsking = useSignal(false);
  const why = useSignal("");
  const path = `/v1/members/${encodeURIComponent(member.member_id)}`;
  const act = async (
    method: "DELETE" | "PATCH",
    options: { body?: object; parameters?: { force?: boolean } },
  ): Promise<void> => {
    await client.request(method, path, options);
    await refresh();
  };
  const tryTo = (body: object): void => {
    why.value = "";
    act("PATCH", { body }).catch((error: Error) => (why.value = error.message));
  };
  const isGone = isSilent(member);
  if (isAsking.value) {
    return (
      <Confirm
        title={`Remove ${member.node_id}?`}
        text={
          isGone
            ? "The other servers rebuild its replicas. Its name can then be used again."
            : "Its replicas move to the other servers first. Until then you can cancel."
        }
        action="Remove"
        onConfirm={async () => {
          await act("DELETE", isGone ? { parameters: { force: true } } : {});
          isAsking.value = false;
        }}
        onCancel={() => (isAsking.value = false)}
      />
    );
  }
  return (
    <>
      {why.value && (
        <p class="wrong" role="alert">
          {why.value}
        </p>
      )}
      <div class="buttons end">
        {["draining", "lost"].includes(member.state) ? (
          <button type="button" onClick={() => tryTo({ state: "active" })}>
            Take it back
          </button>
        ) : (
          <button type="button" onClick={() => (isAsking.value = true)}>
            Remove {member.node_id}…
          </button>
        )}
        {isGone && !member.given_up && (
          <button type="button" onClick={() => tryTo({ given_up: true })}>
            Replace now
          </button>
        )}
      </div>
    </>
  );
}

export function stateOf({ state, heard, given_up }: ListedMember): string {
  if (given_up) return "given up: others replace it";
  if (state === "draining") return "leaving";
  if (state !== "active") return state;
  return heard === "active" ? "well" : heard === "suspected" ? "does not answer" : "failed";
}

export function durationOf(seconds: number): string {
  if (seconds < 120) return `${seconds} s`;
  if (seconds < 7_200) return `${Math.floor(seconds / 60)} min`;
  const hours = Math.floor(seconds / 3_600);
  return hours < 48 ? `${hours} h` : `${Math.floor(hours / 24)} days`;
}
