/**
 * Exact values, in which a whole float is a `Written`. A `number` cannot tell the float 3.0 from the
 * integer 3, and is sent back as an integer.
 */

import { useSignal } from "@preact/signals";
import { type Client, type Entity, KotobaError } from "kotoba-client";
import { fromJson, toJson, Written } from "kotoba-client/json";
import { useEffect } from "preact/hooks";
import { clientOf } from "../client.js";
import { drawnDatabase } from "./drawing.js";
import { isOpen } from "./json.js";
import { isEdge } from "./names.js";

/** Matches whole strings too, so that nothing inside one is taken for a number. */
const STRING_OR_NUMBER = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*|NaN|-?Infinity/g;
const FINITE_FLOAT = /^-?(0|[1-9]\d*)(?=[.eE])(\.\d+)?([eE][+-]?\d+)?$/;
/** Carries a float through `fromJson`. It cannot collide, because names never contain NUL. */
const FLOAT = "\0float";

/** Parses JSON, which may also have NaN and Infinity. Throws SyntaxError. */
export function parseExactly(text: string): unknown {
  const json = marked(text);
  return json === text ? fromJson(text) : unmarked(fromJson(json));
}

function marked(json: string): string {
  return json.replace(STRING_OR_NUMBER, (token) => {
    const hasFraction = Math.abs(Number(token) % 1) > 0;
    if (!hasFraction && FINITE_FLOAT.test(token)) return toJson({ [FLOAT]: token });
    return /^(NaN|-?Infinity)$/.test(token) ? toJson(Number(token)) : token;
  });
}

function unmarked(value: unknown): unknown {
  if (!isOpen(value)) return value;
  return FLOAT in value ? new Written(String(value[FLOAT])) : mapItems(value, unmarked);
}

function mapItems(listOrMap: object, change: (item: unknown) => unknown): object {
  if (Array.isArray(listOrMap)) return listOrMap.map(change);
  return Object.fromEntries(Object.entries(listOrMap).map(([name, item]) => [name, change(item)]));
}

/** Returns a client whose responses have exact values, also in statistics and other metadata. */
export function exactClientOf(database: string): Client {
  return clientOf(database).using({ parse: parseExactly });
}

/** Returns a copy in which every float is a `number`, for calculations. */
export function plain<Value>(value: Value): Value {
  if (value instanceof Written) return Number(value.text) as Value;
  return isOpen(value) ? (mapItems(value, plain) as Value) : value;
}

const originals = new WeakMap<Entity, Entity>();

/** Returns the entity to draw for an exact one. {@link originalOf} is the inverse. */
export function drawable(exact: Entity): Entity {
  const entity = plain(exact);
  originals.set(entity, exact);
  return entity;
}

/** Returns a drawn entity as its result has it, or else as it is. */
export function originalOf(entity: Entity): Entity {
  return originals.get(entity) ?? entity;
}

function readExactly(database: string, entity: Entity): Promise<Entity> {
  const client = exactClientOf(database);
  return isEdge(entity)
    ? client.getEdge(entity.cid, { source: entity.source_cid })
    : client.getNode(entity.cid);
}

/**
 * Returns the latest version of a drawn entity, with exact values, or why it cannot be read.
 * Returns undefined until then, and for no entity.
 */
export function useExact(entity: Entity | undefined): Entity | KotobaError | undefined {
  const read = useSignal<Entity | KotobaError>();
  useEffect(() => {
    if (entity === undefined) return undefined;
    let isCurrent = true;
    void readExactly(drawnDatabase.peek(), entity)
      .catch((error: unknown) => {
        if (!(error instanceof KotobaError)) throw error;
        return error;
      })
      .then((outcome) => isCurrent && (read.value = outcome));
    return () => (isCurrent = false);
  }, [entity?.cid, entity?.version]);
  return read.value;
}
