/** Panel for the selected node or edge: properties, neighbours and edit actions. */

import { useSignal } from "@preact/signals";
import type { Edge, Entity } from "kotoba-client";
import { client } from "../client.js";
import { Confirm, CopyButton, count, number, Panel } from "../parts.js";
import { type Details, details } from "./details.js";
import { drawing, remove, selected } from "./drawing.js";
import { EntityForm } from "./entity-form.js";
import { expand } from "./explore.js";
import { valueText } from "./json.js";
import { EdgeSymbol, NodeSymbol } from "./looks.js";
import { inReadingOrder, isEdge, isVirtual, nameOf, shortCid } from "./names.js";
import { Versions } from "./versions.js";

/** A virtual entity is not stored, so it only shows its properties. */
type Mode = "virtual" | "look" | "edit" | "delete" | "history";

export function Selection({ entity }: { entity: Entity }) {
  const mode = useSignal<Mode>(isVirtual(entity) ? "virtual" : "look");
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
        <EntityForm entity={entity} onDone={look} />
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
  const all = inReadingOrder(Object.keys(properties));
  if (!all.length) return <p class="quiet">No properties.</p>;
  return (
    <dl class="properties">
      {all.map((name) => (
        <div key={name}>
          <dt title={name}>{name}</dt>
          <dd>{valueText(properties[name])}</dd>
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
  if (!edges.length) return <p class="quiet">No relationships.</p>;
  return (
    <>
      <h3>
        Relationships <span>drawn</span>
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
          {shown.length} of {number(edges.length)}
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
  const others = known?.place.nodes.filter((server) => server !== known.place.leader) ?? [];
  return (
    <>
      <h3>Storage</h3>
      {known && (
        <p>
          Partition {known.place.partition} on <b>{known.place.leader ?? "no leader"}</b>
          {others.map((server) => `, ${server}`)}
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
      title={`Delete ${name}${isAlone ? "" : ` and its ${known?.hasMore ? "more than " : ""}${count(edges, "relationship")}`}?`}
      text="Its earlier versions stay readable for the retention period, one day by default."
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
