/** Relationship lists of the selection panel: those of a node, and those of a bundle. */

import { useSignal } from "@preact/signals";
import type { Edge } from "kotoba-client";
import { useEffect, useRef } from "preact/hooks";
import { number } from "../parts.js";
import { bundlesOf, parallelTo } from "./bundles.js";
import { type Degree, type Details, drawnEdges } from "./details.js";
import { drawing, selected } from "./drawing.js";
import { expand } from "./explore.js";
import { valueText } from "./json.js";
import { EdgeSymbol } from "./looks.js";
import { ALPHABET, mostDistinctive, nameOf, shortCid } from "./names.js";

/** The name of a node, as a link that selects it. */
export function NodeLink({ cid }: { cid: string }) {
  const node = drawing.value.nodes.get(cid);
  return (
    <button type="button" class="link" onClick={() => (selected.value = cid)}>
      {node ? nameOf(node) : shortCid(cid)}
    </button>
  );
}

export function Neighbours({ details: { cid, degrees } }: { details: Details }) {
  if (!degrees) return <p class="quiet">Counting its relationships took too long.</p>;
  if (!degrees.length) return <p class="quiet">No relationships.</p>;
  return (
    <>
      <h3>
        Relationships <span>drawn</span>
      </h3>
      <ul class="neighbours">
        {degrees.map((degree) => (
          <DegreeRow key={`${degree.isIn}${degree.label}`} cid={cid} degree={degree} />
        ))}
      </ul>
    </>
  );
}

/** A group of neighbours. A click adds the missing ones to the graph view and lists them. */
function DegreeRow({ cid, degree: { label, isIn, total } }: { cid: string; degree: Degree }) {
  const isOpen = useSignal(false);
  const shown = drawnEdges.value.filter(
    (edge) => edge.label === label && (edge.target_cid === cid) === isIn,
  );
  const toggle = async (): Promise<void> => {
    isOpen.value = !isOpen.value;
    if (isOpen.value && shown.length < total)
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
          {number(shown.length)} of {number(total)}
        </span>
      </button>
      {isOpen.value && (
        <p>
          {bundlesOf(shown).map(([edge, ...others], i) => (
            <span key={edge.cid}>
              {i > 0 && ", "}
              <NodeLink cid={isIn ? edge.source_cid : edge.target_cid} />
              {others.length > 0 && ` ×${number(others.length + 1)}`}
            </span>
          ))}
        </p>
      )}
    </li>
  );
}

/** Lists the edges that share a line with `edge`, by the property that best tells them apart. */
export function Parallels({ edge }: { edge: Edge }) {
  const current = useRef<HTMLButtonElement>(null);
  // Choosing another edge replaces the panel, which loses the focus and the scroll position.
  useEffect(() => {
    if (document.activeElement === document.body) current.current?.focus();
  }, []);
  const bundle = parallelTo(edge, drawing.value.edges.values());
  if (bundle.length < 2) return null;
  const property = mostDistinctive(bundle);
  const rows = bundle.map(({ cid, properties }) => {
    const hasValue = property !== undefined && Object.hasOwn(properties, property);
    return { cid, name: hasValue ? valueText(properties[property]) : shortCid(cid) };
  });
  return (
    <>
      <h3>
        {number(bundle.length)} parallel relationships <span>{property}</span>
      </h3>
      <ul class="neighbours parallels">
        {rows
          .sort((a, b) => ALPHABET.compare(a.name, b.name))
          .map(({ cid, name }) => (
            <li key={cid}>
              <button
                type="button"
                ref={cid === edge.cid ? current : null}
                aria-current={cid === edge.cid}
                onClick={() => (selected.value = cid)}
              >
                <span class="name">{name}</span>
              </button>
            </li>
          ))}
      </ul>
    </>
  );
}
