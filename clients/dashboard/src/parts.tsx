/** Shared UI components. */

import { useSignal } from "@preact/signals";
import type { ComponentChildren } from "preact";
import { useEffect, useRef } from "preact/hooks";
import { CloseIcon, CopyIcon, DownIcon, UpIcon } from "./icons.js";

export const number = (value: number | undefined): string => value?.toLocaleString("en") ?? "…";

/** Keeps one decimal below 10, and none above. */
export function rounded(value: number): string {
  return number(value < 10 ? Math.round(value * 10) / 10 : Math.round(value));
}

export function count(amount: number, thing: string): string {
  return `${number(amount)} ${thing}${amount === 1 ? "" : "s"}`;
}

export function sizeOf(bytes: number): string {
  const power = Math.min(4, Math.floor(Math.log2(Math.max(bytes, 1)) / 10));
  const unit = ["B", "KiB", "MiB", "GiB", "TiB"][power];
  return `${(bytes / 1024 ** power).toFixed(power ? 1 : 0)} ${unit}`;
}

/** True if the key went to a text field or the editor, so that it is not a shortcut. */
export function isTyping({ target }: KeyboardEvent): boolean {
  return target instanceof Element && target.matches("input, textarea, select, .editor");
}

/** A command with a copy button. */
export function Command({ children }: { children: string }) {
  return (
    <div class="command">
      <pre>{children}</pre>
      <CopyButton text={children} what="the command" />
    </div>
  );
}

export function CopyButton({ text, what }: { text: string; what: string }) {
  const isDone = useSignal(false);
  const copy = async (): Promise<void> => {
    await writeClipboard(text);
    isDone.value = true;
    setTimeout(() => (isDone.value = false), 1_500);
  };
  return (
    <button type="button" class="bare" aria-label={`Copy ${what}`} onClick={() => void copy()}>
      {isDone.value ? <span role="status">copied</span> : <CopyIcon />}
    </button>
  );
}

/** Falls back to `execCommand`, because the Clipboard API requires TLS or localhost. */
async function writeClipboard(text: string): Promise<void> {
  if (navigator.clipboard) return navigator.clipboard.writeText(text);
  const field = document.createElement("textarea");
  field.value = text;
  document.body.append(field);
  field.select();
  document.execCommand("copy");
  field.remove();
}

/** A dropdown menu. Escape or a click outside closes it. */
export function Menu({
  title,
  label,
  isNarrow = false,
  children,
}: {
  title: ComponentChildren;
  label?: string;
  isNarrow?: boolean;
  children: ComponentChildren;
}) {
  const place = useRef<HTMLDetailsElement>(null);
  useEffect(() => {
    const close = (event: Event): void => {
      const menu = place.current;
      if (!menu?.open) return;
      const isInside = event.target instanceof globalThis.Node && menu.contains(event.target);
      if (event instanceof KeyboardEvent ? event.key !== "Escape" : isInside) return;
      menu.open = false;
      if (event instanceof KeyboardEvent) menu.querySelector("summary")?.focus();
    };
    document.addEventListener("pointerdown", close);
    document.addEventListener("keydown", close);
    return () => {
      document.removeEventListener("pointerdown", close);
      document.removeEventListener("keydown", close);
    };
  }, []);
  return (
    <details class="menu" ref={place} onClick={(event) => closeAfter(event, place.current)}>
      <summary aria-label={label}>
        {title}
        {label === undefined && <DownIcon />}
      </summary>
      <div class={`choices ${isNarrow ? "narrow" : ""}`}>{children}</div>
    </details>
  );
}

function closeAfter(event: MouseEvent, menu: HTMLDetailsElement | null): void {
  if (event.target instanceof Element && event.target.closest(".choices button") && menu)
    menu.open = false;
}

/** A side panel. On a phone it is a bottom sheet that shows one line until it is expanded. */
export function Panel({
  label,
  symbol,
  title,
  text,
  onClose,
  children,
}: {
  label: string;
  symbol: ComponentChildren;
  title: string;
  text: ComponentChildren;
  onClose: () => void;
  children: ComponentChildren;
}) {
  const isOpen = useSignal(false);
  return (
    <section class={`panel ${isOpen.value ? "open" : ""}`} aria-label={label}>
      <header>
        {symbol}
        <div>
          <h2>{title}</h2>
          <p>{text}</p>
        </div>
        <button
          type="button"
          class="bare sheet"
          aria-label={isOpen.value ? "Less" : "More"}
          aria-expanded={isOpen.value}
          onClick={() => (isOpen.value = !isOpen.value)}
        >
          <UpIcon />
        </button>
        <button type="button" class="bare close" aria-label="Close" onClick={onClose}>
          <CloseIcon />
        </button>
      </header>
      {children}
    </section>
  );
}

/** A confirmation prompt for an irreversible action. */
export function Confirm({
  title,
  text,
  action,
  onConfirm,
  onCancel,
}: {
  title: ComponentChildren;
  text: string;
  action: string;
  onConfirm: () => Promise<void>;
  onCancel: () => void;
}) {
  const why = useSignal("");
  const confirm = (): void => void onConfirm().catch((error: Error) => (why.value = error.message));
  const keep = useRef<HTMLButtonElement>(null);
  useEffect(() => keep.current?.focus(), []);
  return (
    <div class="confirm" role="alertdialog" aria-label={action}>
      <h3>{title}</h3>
      <p>{text}</p>
      {why.value && (
        <p class="wrong" role="alert">
          {why.value}
        </p>
      )}
      <div class="buttons">
        <button type="button" class="danger" onClick={confirm}>
          {action}
        </button>
        <button type="button" ref={keep} onClick={onCancel}>
          Keep
        </button>
      </div>
    </div>
  );
}

/** Shows the time of day in 24-hour format. */
export function Time({ at }: { at: number | string }) {
  const date = new Date(at);
  return <time dateTime={date.toISOString()}>{date.toLocaleTimeString("en-GB")}</time>;
}
