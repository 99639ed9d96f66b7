/** Health banner: the cluster's overall status and its leader distribution. */

import type { ComponentChild, ComponentChildren } from "preact";
import { LostIcon, StoppedIcon, WarningIcon, WellIcon } from "../icons.js";
import { clock, type Cluster, cluster, isLost, issues, refresh, seenAt } from "./live.js";
import { shown } from "./shown.js";
import { homeOf, isSilent, type Verdict, verdictOf } from "./verdict.js";

/** The maximum number of servers that fit beside the status text. */
const SHARES_MAX = 5;

/** The banner. `children`, if given, replace the leader distribution. */
export function Band({ children }: { children?: ComponentChildren }) {
  const known = cluster.value;
  if (known === undefined) {
    return (
      <section class="band well" aria-busy="true">
        <Sentence
          icon={<LostIcon />}
          title={isLost.value ? "No server responds" : "Connecting…"}
          text=""
        />
      </section>
    );
  }
  if (isLost.value) return <Lost known={known} />;
  const verdict = verdictOf(known, issues.value);
  return (
    <section class={`band ${verdict.tone}`} aria-label="Health">
      <Sentence icon={iconOf(verdict)} title={verdict.title} text={verdict.text}>
        {(verdict.member || issues.value.some(({ severity }) => severity !== "notice")) && (
          <button
            type="button"
            class="link"
            onClick={() => (shown.value = verdict.member ?? "issues")}
          >
            What to do
          </button>
        )}
      </Sentence>
      {children ?? <Shares known={known} />}
    </section>
  );
}

function iconOf({ tone }: Verdict) {
  if (tone === "well") return <WellIcon />;
  return tone === "stopped" ? <StoppedIcon /> : <WarningIcon />;
}

function Sentence({
  icon,
  title,
  text,
  children,
}: {
  icon: ComponentChild;
  title: string;
  text: string;
  children?: ComponentChildren;
}) {
  return (
    <div class="sentence" role="status">
      {icon}
      <div>
        <h1>{title}</h1>
        <p>
          {text} {children}
        </p>
      </div>
    </div>
  );
}

function Lost({ known }: { known: Cluster }) {
  const age = Math.max(1, Math.round((clock.value - seenAt.value) / 1_000));
  const others = known.members.filter(({ address }) => address !== location.host).slice(0, 3);
  return (
    <section class="band lost" aria-label="Health">
      <Sentence
        icon={<LostIcon />}
        title="No connection to the cluster"
        text={`What you see is ${age} s old. Trying again each second.`}
      />
      <div class="buttons">
        <button type="button" onClick={() => void refresh()}>
          Try now
        </button>
        {others.map(({ member_id, node_id, address }) => (
          <a class="button" key={member_id} href={`${location.protocol}//${address}/`}>
            Open {node_id}
          </a>
        ))}
      </div>
    </section>
  );
}

/** Shows how many partitions each server leads, including those taken over from failed servers. */
function Shares({ known: { members, partitions } }: { known: Cluster }) {
  if (members.length > SHARES_MAX) return null;
  const silent = new Set(members.filter(isSilent).map(({ node_id }) => node_id));
  return (
    <ul class="shares" aria-label="Who leads">
      {members.map((member, i) => {
        const { node_id, member_id } = member;
        const led = partitions.filter(({ leader }) => leader === node_id);
        const taken = led.filter((partition) => silent.has(homeOf(partition) ?? ""));
        const own = led.filter((partition) => !taken.includes(partition));
        const lost = partitions.filter((partition) => homeOf(partition) === node_id);
        const isGone = silent.has(node_id);
        return (
          <li
            key={member_id}
            class={isGone ? "gone" : ""}
            style={{ flexGrow: Math.max((isGone ? lost : led).length, 8) }}
          >
            <button type="button" class="bare" onClick={() => (shown.value = member)}>
              <span>
                <b>{node_id}</b> {isGone ? `led ${lost.length}` : `leads ${led.length}`}
                {i === 0 && !isGone && (
                  <span class="unit">{led.length === 1 ? " partition" : " partitions"}</span>
                )}
                {taken.length > 0 && <em>, {taken.length} taken over</em>}
              </span>
              <Cells count={isGone ? lost.length : own.length} taken={taken.length} />
            </button>
          </li>
        );
      })}
    </ul>
  );
}

/** Draws one cell per partition. */
function Cells({ count, taken }: { count: number; taken: number }) {
  return (
    <span class="cells" aria-hidden="true">
      {Array.from({ length: count + taken }, (_, i) => (
        <i key={i} class={i < count ? "" : "taken"} />
      ))}
    </span>
  );
}
