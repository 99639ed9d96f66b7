/** Search box that finds nodes by their property values, and words in the full-text indexes. */

import { useSignal } from "@preact/signals";
import { KotobaError } from "kotoba-client";
import { useEffect, useRef } from "preact/hooks";
import { pageClient } from "../client.js";
import { SearchIcon } from "../icons.js";
import { isTyping } from "../parts.js";
import { ask } from "../query/run.js";
import { reveal } from "./explore.js";
import { NodeSymbol } from "./looks.js";
import { nameOf } from "./names.js";
import { findByText, findByValue, indexExample, type Match, type TextHits } from "./search.js";

const TYPING_MS = 180;
const TIMEOUT_MS = 10_000;

/** The state of a search. Its two parts arrive separately. */
interface Found {
  /** Undefined until the scan ends. */
  readonly matches?: readonly Match[];
  readonly hits?: TextHits | undefined;
  readonly error?: string;
}

export function SearchBox() {
  const found = useSignal<Found | undefined>(undefined);
  const chosen = useSignal(0);
  const field = useRef<HTMLInputElement>(null);
  const search = useRef<AbortController>(undefined);
  useEffect(() => focusBySlash(field), []);

  const close = (): void => {
    search.current?.abort();
    found.value = undefined;
  };
  const type = (text: string): void => {
    close();
    if (!text) return;
    found.value = {};
    chosen.value = 0;
    const { signal } = (search.current = new AbortController());
    const add = (part: Found): void => {
      if (!signal.aborted) found.value = { ...found.value, ...part };
    };
    setTimeout(() => signal.aborted || void searchAll(text, signal, add), TYPING_MS);
  };
  const { matches = [], hits } = found.value ?? {};
  const count = matches.length + (hits?.count ? 1 : 0);
  /** The options are the matches, and then one for all full-text hits. */
  const take = (place: number): void => {
    if (place < 0 || place >= count || field.current === null) return;
    const match = matches[place];
    field.current.value = "";
    close();
    void (match ? reveal(match.node) : ask(hits?.statement ?? ""));
  };
  const option = (place: number) => ({
    id: `found-${place}`,
    role: "option" as const,
    "aria-selected": place === chosen.value,
    onClick: (): void => take(place),
  });
  const press = (event: KeyboardEvent): void => {
    if (event.key === "ArrowDown") chosen.value = Math.min(chosen.value + 1, count - 1);
    else if (event.key === "ArrowUp") chosen.value = Math.max(chosen.value - 1, 0);
    else if (event.key === "Enter") take(chosen.value);
    else if (event.key === "Escape") {
      close();
      field.current?.blur();
    } else return;
    event.preventDefault();
    event.stopPropagation();
  };
  return (
    <div class="find" role="search">
      <SearchIcon />
      <input
        ref={field}
        type="text"
        role="combobox"
        placeholder="Search"
        aria-label="Search property values and text"
        aria-expanded={found.value !== undefined}
        aria-controls="found"
        aria-activedescendant={count ? `found-${chosen.value}` : undefined}
        autocomplete="off"
        spellcheck={false}
        onInput={(event) => type(event.currentTarget.value.trim())}
        onKeyDown={press}
        onBlur={close}
      />
      <kbd aria-hidden="true">/</kbd>
      {found.value && (
        <ul
          id="found"
          role="listbox"
          aria-label="Nodes found"
          onMouseDown={(event) => event.preventDefault()}
        >
          {matches.map(({ node, detail }, i) => (
            <li key={node.cid} {...option(i)}>
              <NodeSymbol label={node.labels[0]} size={10} />
              <span class="name">
                {nameOf(node)} <small>{detail}</small>
              </span>
            </li>
          ))}
          {hits && hits.count > 0 && (
            <li {...option(matches.length)}>
              <SearchIcon /> Show {hits.count} text {hits.count === 1 ? "match" : "matches"}
            </li>
          )}
          {count === 0 && <NoMatch found={found.value} />}
        </ul>
      )}
    </div>
  );
}

function NoMatch({ found: { matches, hits, error } }: { found: Found }) {
  if (matches === undefined) return <li class="quiet">Searching…</li>;
  return (
    <li class="quiet">
      <span>
        {error ? `The search failed: ${error}.` : "Nothing matches."}
        {hits === undefined && (
          <>
            {" "}
            To search by words, create an index: <code>{indexExample()}</code>
          </>
        )}
      </span>
    </li>
  );
}

/** Reports the full-text hits first, because a scan of a large graph takes long. */
async function searchAll(
  text: string,
  signal: AbortSignal,
  add: (part: Found) => void,
): Promise<void> {
  const db = pageClient.using({ signal, timeoutMs: TIMEOUT_MS });
  try {
    add({ hits: await findByText(db, text).catch(() => ({ count: 0, statement: "" })) });
    add({ matches: await findByValue(db, text) });
  } catch (error) {
    if (error instanceof KotobaError) add({ matches: [], error: error.message });
    else if (!signal.aborted) throw error;
  }
}

function focusBySlash(field: { current: HTMLInputElement | null }): () => void {
  const press = (event: KeyboardEvent): void => {
    if (event.key !== "/" || isTyping(event) || event.ctrlKey || event.metaKey) return;
    event.preventDefault();
    field.current?.focus();
  };
  document.addEventListener("keydown", press);
  return () => document.removeEventListener("keydown", press);
}
