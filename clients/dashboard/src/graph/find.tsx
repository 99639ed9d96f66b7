/** Search box that finds a node by name. */

import { useSignal } from "@preact/signals";
import { KotobaError, type Node, type Where } from "kotoba-client";
import { useEffect, useRef } from "preact/hooks";
import { client } from "../client.js";
import { SearchIcon } from "../icons.js";
import { reveal } from "./asking.js";
import { NodeSymbol } from "./looks.js";
import { nameOf, namings } from "./names.js";

const FOUND_MAX = 8;
const TYPING_MS = 180;

export function Find() {
  const found = useSignal<readonly Node[] | undefined>(undefined);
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
      findByName(text, ending.signal)
        .then((nodes) => {
          found.value = nodes;
          chosen.value = 0;
        })
        .catch((error: unknown) => {
          if (!ending.signal.aborted && error instanceof KotobaError) found.value = [];
        });
    }, TYPING_MS);
    search.current = { timer, ending };
  };
  const take = (node: Node | undefined): void => {
    if (node === undefined || field.current === null) return;
    field.current.value = "";
    found.value = undefined;
    void reveal(node);
  };
  const press = (event: KeyboardEvent): void => {
    const count = found.value?.length ?? 0;
    if (event.key === "ArrowDown") chosen.value = Math.min(chosen.value + 1, count - 1);
    else if (event.key === "ArrowUp") chosen.value = Math.max(chosen.value - 1, 0);
    else if (event.key === "Enter") take(found.value?.[chosen.value]);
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
        placeholder="Find by name"
        aria-label="Find a node by its name"
        aria-expanded={isOpen}
        aria-controls="found"
        aria-activedescendant={found.value?.length ? `found-${chosen.value}` : undefined}
        autocomplete="off"
        spellcheck={false}
        onInput={(event) => type(event.currentTarget.value.trim())}
        onKeyDown={press}
      />
      <kbd aria-hidden="true">/</kbd>
      {isOpen && (
        <ul id="found" role="listbox" aria-label="Nodes found">
          {found.value?.map((node, i) => (
            <li
              key={node.cid}
              id={`found-${i}`}
              role="option"
              aria-selected={i === chosen.value}
              onPointerDown={(event) => {
                event.preventDefault();
                take(node);
              }}
            >
              <NodeSymbol label={node.labels[0]} size={10} /> {nameOf(node)}
            </li>
          ))}
          {found.value?.length === 0 && <li class="quiet">No node has this name</li>}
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
