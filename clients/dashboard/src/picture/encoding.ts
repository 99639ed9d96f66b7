/** The visual encoding: the properties that the user chose for the colour and size of nodes. */

import { computed, signal } from "@preact/signals";
import { database } from "../client.js";
import { drawing } from "../graph/drawing.js";
import { readList, writeList } from "../storage.js";
import {
  categoryColouring,
  type Colouring,
  scaleColouring,
  type Sizing,
  sizing,
} from "./scales.js";

const STORED = database === undefined ? "encoding" : `encoding.${database}`;

export interface Choice {
  readonly colour?: { readonly property: string; readonly isScale: boolean } | undefined;
  readonly size?: string | undefined;
}

/** Without a colouring, nodes have their label's colour. Without a sizing, their degree counts. */
export interface Encoding {
  readonly colouring?: Colouring | undefined;
  readonly sizing?: Sizing | undefined;
}

export const choice = signal<Choice>(readList<Choice>(STORED)[0] ?? {});

export function choose(change: Choice): void {
  choice.value = { ...choice.peek(), ...change };
  writeList(STORED, [choice.peek()]);
}

/** The choice, applied to the drawn nodes. A property that none of them has is ignored. */
export const encoding = computed<Encoding>(() => {
  const { colour, size } = choice.value;
  const nodes = [...drawing.value.nodes.values()];
  const colouringOf = colour?.isScale ? scaleColouring : categoryColouring;
  return {
    colouring: colour && colouringOf(nodes, colour.property),
    sizing: size === undefined ? undefined : sizing(nodes, size),
  };
});
