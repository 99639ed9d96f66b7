/**
 * Exact values, in which a float is a `Written`. A `number` cannot tell the float 3.0 from the
 * integer 3, and is sent back as an integer.
 */

import { useSignal } from "@preact/signals";
import { type Client, type Entity, KotobaError } from "kotoba-client";
import { fromJson, toJson, Written } from "kotoba-client/json";
import { useEffect } from "preact/hooks";
import { newClient } from "../client.js";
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
  return unmarked(fromJson(marked(text)));
}

function marked(json: string): string {
  return json.replace(STRING_OR_NUMBER, (token) => {
    if (FINITE_FLOAT.test(token)) return toJson({ [FLOAT]: token });
    return /^(NaN|-?Infinity)$/.test(token) ? toJson(Number(token)) : token;
  });
}

function unmarked(value: unknown): unknown {
  if (!isOpen(value)) return value;
  if (Array.isArray(value)) return value.map(unmarked);
  if (FLOAT in value) return new Written(String(value[FLOAT]));
  return Object.fromEntries(Object.entries(value).map(([name, item]) => [name, unmarked(item)]));
}

async function markingFetch(...request: Parameters<typeof fetch>): Promise<Response> {
  const response = await fetch(...request);
  const isEntity = response.ok && /\/(nodes|edges)\/[^/]+$/.test(response.url);
  return isEntity ? new Response(marked(await response.text()), response) : response;
}

const clients = new Map<string, Client>();

async function readExactly(database: string, entity: Entity): Promise<Entity> {
  const client = clients.get(database) ?? newClient(database, markingFetch);
  clients.set(database, client);
  const found = isEdge(entity)
    ? client.getEdge(entity.cid, { source: entity.source_cid })
    : client.getNode(entity.cid);
  return unmarked(await found) as Entity;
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
