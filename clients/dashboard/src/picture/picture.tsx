/** Graph view component, with zoom buttons and keyboard navigation. */

import { effect, type ReadonlySignal, type Signal, signal } from "@preact/signals";
import { useEffect, useRef } from "preact/hooks";
import { download } from "../download.js";
import type { Drawing } from "../graph/drawing.js";
import { chosenCaptions, nameOf } from "../graph/names.js";
import { FitIcon, MinusIcon, PlusIcon } from "../icons.js";
import { count } from "../parts.js";
import { isDark } from "../theme.js";
import type { Encoding } from "./encoding.js";
import { Legend } from "./legend.js";
import { View } from "./view.js";

const STEPS: Readonly<Record<string, readonly [number, number]>> = {
  ArrowLeft: [-1, 0],
  ArrowRight: [1, 0],
  ArrowUp: [0, -1],
  ArrowDown: [0, 1],
};

/** Whether edges are captioned with their type. */
export const showsTypes = signal(true);

/** The view of the picture on the current page. */
let current: View | undefined;

export function downloadPicture(): void {
  if (current) download("graph.png", current.png());
}

export function Picture({
  drawing,
  encoding,
  selected,
  onExpand,
  isHidden = false,
}: {
  drawing: ReadonlySignal<Drawing>;
  encoding?: ReadonlySignal<Encoding>;
  selected: Signal<string | undefined>;
  onExpand: (cid: string) => void;
  /** A hidden picture keeps its size, so that it is laid out for the space it will have. */
  isHidden?: boolean;
}) {
  const place = useRef<HTMLDivElement>(null);
  const view = useRef<View>(undefined);
  useEffect(() => {
    if (place.current === null) return undefined;
    const made = new View(place.current, {
      select: (cid) => (selected.value = cid),
      expand: onExpand,
    });
    view.current = current = made;
    const ends = [
      effect(() => void made.show(drawing.value, encoding?.value ?? {})),
      effect(() => made.focus(selected.value)),
      effect(() => {
        isDark.value;
        chosenCaptions.value;
        made.repaint(showsTypes.value);
      }),
    ];
    return () => {
      for (const end of ends) end();
      made.destroy();
    };
  }, []);

  const press = (event: KeyboardEvent): void => {
    const step = STEPS[event.key];
    if (step) selected.value = view.current?.step(...step) ?? selected.value;
    else if (event.key === "Enter" && selected.value) onExpand(selected.value);
    else if (event.key === "+") view.current?.zoom(true);
    else if (event.key === "-") view.current?.zoom(false);
    else if (event.key === "0") view.current?.fit();
    else return;
    event.preventDefault();
  };
  const { nodes, edges } = drawing.value;
  const node = nodes.get(selected.value ?? "");
  return (
    <div class={`picture ${isHidden ? "behind" : ""}`}>
      {encoding && <Legend encoding={encoding.value} />}
      <div
        ref={place}
        class="canvas"
        tabIndex={0}
        role="application"
        aria-label={`Graph of ${count(nodes.size, "node")} and ${count(edges.size, "relationship")}. Arrow keys move between nodes, and Enter expands one.`}
        onKeyDown={press}
      />
      <p class="unseen" aria-live="polite">
        {node && `${nameOf(node)}, ${node.labels.join(", ")}`}
      </p>
      <div class="zoom" role="group" aria-label="Zoom">
        <button type="button" aria-label="Zoom out" onClick={() => view.current?.zoom(false)}>
          <MinusIcon />
        </button>
        <button type="button" aria-label="Zoom in" onClick={() => view.current?.zoom(true)}>
          <PlusIcon />
        </button>
        <button type="button" aria-label="Show all" onClick={() => view.current?.fit()}>
          <FitIcon />
        </button>
      </div>
    </div>
  );
}
