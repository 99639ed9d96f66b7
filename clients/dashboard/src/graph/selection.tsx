/** Panel for the selected node or edge: properties, neighbours and edit actions. */

import { useSignal } from "@preact/signals";
import type { Edge, Entity } from "kotoba-client";
import { client } from "../client.js";
import { Confirm, CopyButton, Panel } from "../parts.js";
import { expand } from "./asking.js";
import { type Details, details } from "./details.js";
import { drawing, remove, selected } from "./drawing.js";
import { Editor } from "./editor.js";
import { EdgeSymbol, NodeSymbol } from "./looks.js";
import { isEdge, nameOf, shortCid } from "./names.js";
import { valueText } from "./table.js";
import { Versions } from "./versions.js";

type Mode = "look" | "edit" | "delete" | "history";

export function Selection({ entity }: { entity: Entity }) {
  const mode = useSignal<Mode>("look");
  const look = (): void => {
    mode.value = "look";
  };
  const known = details.value?.cid === entity.cid ? details.value : undefined;
  return (
    <Panel
      label="Selected"
      symbol={
        isEdge(entity) ? (
          <EdgeSymbol label={entity.label} />
        ) : (
          <NodeSymbol label={entity.labels[0]} />
        )
      }
      title={isEdge(entity) ? entity.label : nameOf(entity)}
      text={isEdge(entity) ? <Ends edge={entity} /> : entity.labels.join(", ") || "no label"}
      onClose={() => (selected.value = undefined)}
    >
      {mode.value === "edit" ? (
        <Editor entity={entity} onDone={look} />
      ) : (
        <Properties properties={entity.properties} />
      )}
      {mode.value === "history" && <Versions cid={entity.cid} />}
      {mode.value === "look" && !isEdge(entity) && known && <Neighbours details={known} />}
      {mode.value === "look" && <Place cid={entity.cid} details={known} />}
      {mode.value === "delete" && <Deletion entity={entity} details={known} onDone={look} />}
      {(mode.value === "look" || mode.value === "history") && (
        <div class="buttons end">
          <button type="button" onClick={() => (mode.value = "edit")}>
            Edit
          </button>
          {!isEdge(entity) && (
            <button
              type="button"
              aria-pressed={mode.value === "history"}
              onClick={() => (mode.value = mode.value === "history" ? "look" : "history")}
            >
              History
            </button>
          )}
          <button type="button" onClick={() => (mode.value = "delete")}>
            Delete
          </button>
        </div>
      )}
    </Panel>
  );
}

function Ends({ edge }: { edge: Edge }) {
  return (
    <>
      <Named cid={edge.source_cid} /> to <Named cid={edge.target_cid} />
    </>
  );
}

function Named({ cid }: { cid: string }) {
  const node = drawing.value.nodes.get(cid);
  return (
    <button type="button" class="link" onClick={() => (selected.value = cid)}>
      {node ? nameOf(node) : shortCid(cid)}
    </button>
  );
}

function Properties({ properties }: { properties: Entity["properties"] }) {
  const all = Object.entries(properties);
  if (!all.length) return <p class="quiet">It has no properties.</p>;
  return (
    <dl class="properties">
      {all.map(([name, value]) => (
        <div key={name}>
          <dt title={name}>{name}</dt>
          <dd>{valueText(value)}</dd>
        </div>
      ))}
    </dl>
  );
}

interface Group {
  readonly label: string;
  readonly isIn: boolean;
  readonly edges: readonly Edge[];
}

function Neighbours({ details: { cid, edges, hasMore } }: { details: Details }) {
  if (!edges.length) return <p class="quiet">No edges begin or end here.</p>;
  return (
    <>
      <h3>
        Neighbours <span>in the picture</span>
      </h3>
      <ul class="neighbours">
        {groupsOf(cid, edges).map((group) => (
          <GroupRow key={`${group.isIn}${group.label}`} cid={cid} group={group} hasMore={hasMore} />
        ))}
      </ul>
    </>
  );
}

function groupsOf(cid: string, edges: readonly Edge[]): Group[] {
  const groups = new Map<string, Edge[]>();
  for (const edge of edges) {
    const key = `${edge.target_cid === cid ? "in" : "out"} ${edge.label}`;
    groups.set(key, [...(groups.get(key) ?? []), edge]);
  }
  return [...groups]
    .map(([key, edges]) => ({ label: edges[0]?.label ?? "", isIn: key.startsWith("in"), edges }))
    .sort((a, b) => a.label.localeCompare(b.label) || Number(b.isIn) - Number(a.isIn));
}

/** A group of neighbours. A click adds the missing ones to the graph view and lists them. */
function GroupRow({
  cid,
  group: { label, isIn, edges },
  hasMore,
}: {
  cid: string;
  group: Group;
  hasMore: boolean;
}) {
  const isOpen = useSignal(false);
  const shown = edges.filter((edge) => drawing.value.edges.has(edge.cid));
  const toggle = async (): Promise<void> => {
    isOpen.value = !isOpen.value;
    if (isOpen.value && shown.length < edges.length)
      await expand(cid, { label, direction: isIn ? "in" : "out" });
  };
  return (
    <li>
      <button type="button" aria-expanded={isOpen.value} onClick={() => void toggle()}>
        <EdgeSymbol label={label} reversed={isIn} />
        <span class="name">
          {label} <span>{isIn ? "in" : "out"}</span>
        </span>
        <span>
          {shown.length} of {edges.length}
          {hasMore && "+"}
        </span>
      </button>
      {isOpen.value && (
        <p>
          {shown.map((edge, i) => (
            <span key={edge.cid}>
              {i > 0 && ", "}
              <Named cid={isIn ? edge.source_cid : edge.target_cid} />
            </span>
          ))}
        </p>
      )}
    </li>
  );
}

function Place({ cid, details: known }: { cid: string; details: Details | undefined }) {
  const others = known?.place.nodes.filter((node) => node !== known.place.leader) ?? [];
  return (
    <>
      <h3>Where it lives</h3>
      {known && (
        <p>
          Partition {known.place.partition} on <b>{known.place.leader ?? "nobody yet"}</b>
          {others.map((node) => `, ${node}`)}
        </p>
      )}
      <p class="cid">
        <code title={cid}>{shortCid(cid)}</code> <CopyButton text={cid} what="its CID" />
      </p>
    </>
  );
}

function Deletion({
  entity,
  details: known,
  onDone,
}: {
  entity: Entity;
  details: Details | undefined;
  onDone: () => void;
}) {
  const edges = known?.edges.length ?? 0;
  const isAlone = isEdge(entity) || !edges;
  const name = isEdge(entity) ? `this ${entity.label}` : nameOf(entity);
  return (
    <Confirm
      title={`Delete ${name}${isAlone ? "" : ` and its ${edges}${known?.hasMore ? "+" : ""} edge${edges === 1 ? "" : "s"}`}?`}
      text="Its history is kept for a day, unless the cluster says otherwise."
      action="Delete"
      onConfirm={async () => {
        await (isEdge(entity)
          ? client.deleteEdge(entity.cid, { source: entity.source_cid })
          : client.deleteNode(entity.cid, { detach: true }));
        remove(entity.cid);
      }}
      onCancel={onDone}
    />
  );
}

export function Hints() {
  return (
    <aside class="panel hints">
      <h2>Nothing is selected</h2>
      <dl>
        <dt>Click</dt>
        <dd>shows the properties and the partition of a node or an edge</dd>
        <dt>Double-click</dt>
        <dd>adds the neighbours</dd>
        <dt>
          <kbd>/</kbd>
        </dt>
        <dd>searches names and text</dd>
        <dt>Arrows</dt>
        <dd>walk from node to node</dd>
      </dl>
    </aside>
  );
}
