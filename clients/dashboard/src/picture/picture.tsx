/** Graph view component, with zoom buttons and keyboard navigation. */

import { effect } from "@preact/signals";
import { useEffect, useRef } from "preact/hooks";
import { expand } from "../graph/asking.js";
import { drawing, selected, selectedEntity } from "../graph/drawing.js";
import { isEdge, nameOf } from "../graph/names.js";
import { FitIcon, MinusIcon, PlusIcon } from "../icons.js";
import { isDark } from "../theme.js";
import { View } from "./view.js";

const STEPS: Readonly<Record<string, readonly [number, number]>> = {
  ArrowLeft: [-1, 0],
  ArrowRight: [1, 0],
  ArrowUp: [0, -1],
  ArrowDown: [0, 1],
};

export function Picture() {
  const place = useRef<HTMLDivElement>(null);
  const view = useRef<View>(undefined);
  useEffect(() => {
    if (place.current === null) return undefined;
    const made = new View(place.current, {
      select: (cid) => (selected.value = cid),
      expand: (cid) => void expand(cid),
    });
    view.current = made;
    const ends = [
      effect(() => void made.show(drawing.value)),
      effect(() => made.focus(selected.value)),
      effect(() => {
        isDark.value;
        made.repaint();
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
    else if (event.key === "Enter" && selected.value) void expand(selected.value);
    else if (event.key === "+") view.current?.zoom(true);
    else if (event.key === "-") view.current?.zoom(false);
    else if (event.key === "0") view.current?.fit();
    else return;
    event.preventDefault();
  };
  const { nodes, edges } = drawing.value;
  const entity = selectedEntity.value;
  return (
    <div class="picture">
      <div
        ref={place}
        class="canvas"
        tabIndex={0}
        role="application"
        aria-label={`Picture of ${nodes.size} nodes and ${edges.size} edges. Arrows walk from node to node, Enter adds neighbours. The table has the same.`}
        onKeyDown={press}
      />
      <p class="unseen" aria-live="polite">
        {entity && !isEdge(entity) ? `${nameOf(entity)}, ${entity.labels.join(", ")}` : ""}
      </p>
      <div class="zoom" role="group" aria-label="Zoom">
        <button type="button" aria-label="Smaller" onClick={() => view.current?.zoom(false)}>
          <MinusIcon />
        </button>
        <button type="button" aria-label="Larger" onClick={() => view.current?.zoom(true)}>
          <PlusIcon />
        </button>
        <button type="button" aria-label="Show all" onClick={() => view.current?.fit()}>
          <FitIcon />
        </button>
      </div>
    </div>
  );
}
