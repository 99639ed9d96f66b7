/** Search box that finds a node by name, and words in the full-text indexes. */

import { useSignal } from "@preact/signals";
import { type Entity, KotobaError, type Node, type Where } from "kotoba-client";
import { useEffect, useRef } from "preact/hooks";
import { client } from "../client.js";
import { SearchIcon } from "../icons.js";
import { reveal, showEntities } from "./asking.js";
import { findByText, indexExample } from "./full-text.js";
import { NodeSymbol } from "./looks.js";
import { nameOf, namings } from "./names.js";

const FOUND_MAX = 8;
const TYPING_MS = 180;

export function Find() {
  const found = useSignal<readonly Node[] | undefined>(undefined);
  /** Undefined if there is no full-text index. */
  const hits = useSignal<readonly Entity[] | undefined>([]);
  const chosen = useSignal(0);
  const field = useRef<HTMLInputElement>(null);
  const search = useRef<{ timer: number; ending: AbortController }>(undefined);
  useEffect(() => focusBySlash(field), []);

  const type = (text: string): void => {
    clearTimeout(search.current?.timer);
    search.current?.ending.abort();
    if (!text) {
      found.value = undefined;
      return;
    }
    const ending = new AbortController();
    const timer = window.setTimeout(() => {
      const byText = findByText(client.using({ signal: ending.signal }), text).catch(() => []);
      Promise.all([findByName(text, ending.signal), byText])
        .then(([nodes, entities]) => {
          if (ending.signal.aborted) return;
          hits.value = entities;
          found.value = nodes;
          chosen.value = 0;
        })
        .catch((error: unknown) => {
          if (!ending.signal.aborted && error instanceof KotobaError) found.value = hits.value = [];
        });
    }, TYPING_MS);
    search.current = { timer, ending };
  };
  const named = found.value?.length ?? 0;
  const hitCount = (found.value && hits.value?.length) ?? 0;
  const count = named + Math.sign(hitCount);
  /** The options are the named nodes, and then one for all hits. */
  const take = (place: number): void => {
    if (place < 0 || place >= count || field.current === null) return;
    const node = found.value?.[place];
    field.current.value = "";
    found.value = undefined;
    void (node ? reveal(node) : showEntities(hits.value ?? []));
  };
  const option = (place: number) => ({
    id: `found-${place}`,
    role: "option" as const,
    "aria-selected": place === chosen.value,
    onPointerDown: (event: PointerEvent): void => {
      event.preventDefault();
      take(place);
    },
  });
  const press = (event: KeyboardEvent): void => {
    if (event.key === "ArrowDown") chosen.value = Math.min(chosen.value + 1, count - 1);
    else if (event.key === "ArrowUp") chosen.value = Math.max(chosen.value - 1, 0);
    else if (event.key === "Enter") take(chosen.value);
    else if (event.key === "Escape") {
      found.value = undefined;
      field.current?.blur();
    } else return;
    event.preventDefault();
    event.stopPropagation();
  };
  const isOpen = found.value !== undefined;
  return (
    <div class="find" role="search">
      <SearchIcon />
      <input
        ref={field}
        type="text"
        role="combobox"
        placeholder="Search"
        aria-label="Search names and text"
        aria-expanded={isOpen}
        aria-controls="found"
        aria-activedescendant={count ? `found-${chosen.value}` : undefined}
        autocomplete="off"
        spellcheck={false}
        onInput={(event) => type(event.currentTarget.value.trim())}
        onKeyDown={press}
      />
      <kbd aria-hidden="true">/</kbd>
      {isOpen && (
        <ul id="found" role="listbox" aria-label="Nodes found">
          {found.value?.map((node, i) => (
            <li key={node.cid} {...option(i)}>
              <NodeSymbol label={node.labels[0]} size={10} /> {nameOf(node)}
            </li>
          ))}
          {hitCount > 0 && (
            <li {...option(named)}>
              <SearchIcon /> Show {hitCount} text {hitCount === 1 ? "match" : "matches"}
            </li>
          )}
          {count === 0 && (
            <li class="quiet">
              {hits.value ? (
                "Nothing matches"
              ) : (
                <span>
                  No node has this name. To search text, create an index:{" "}
                  <code>{indexExample()}</code>
                </span>
              )}
            </li>
          )}
        </ul>
      )}
    </div>
  );
}

/** Returns prefix matches first, then substring matches. */
async function findByName(text: string, signal: AbortSignal): Promise<Node[]> {
  const asked = client.using({ signal });
  const where = (op: "starts_with" | "contains"): Where => ({
    or: namings().map((property) => ({ property, op, value: text })),
  });
  const first = await asked
    .findNodes([], { where: where("starts_with"), limit: FOUND_MAX })
    .page({ limit: FOUND_MAX });
  if (first.length === FOUND_MAX) return first;
  const others = await asked.findNodes([], { where: where("contains") }).page({ limit: FOUND_MAX });
  const known = new Set(first.map(({ cid }) => cid));
  return [...first, ...others.filter(({ cid }) => !known.has(cid))].slice(0, FOUND_MAX);
}

function focusBySlash(field: { current: HTMLInputElement | null }): () => void {
  const press = (event: KeyboardEvent): void => {
    const isTyping =
      event.target instanceof Element && event.target.matches("input, textarea, select");
    if (event.key !== "/" || isTyping || event.ctrlKey || event.metaKey) return;
    event.preventDefault();
    field.current?.focus();
  };
  document.addEventListener("keydown", press);
  return () => document.removeEventListener("keydown", press);
}
