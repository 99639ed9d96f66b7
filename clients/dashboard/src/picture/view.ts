/** Graph rendering and interaction with Cytoscape. */

import cytoscape, { type Core, type ElementDefinition, type NodeSingular } from "cytoscape";
import { bundlesOf } from "../graph/bundles.js";
import type { Drawing } from "../graph/drawing.js";
import { colours } from "../theme.js";
import { degreesOf, edgeData, nodeData, opacityOf } from "./elements.js";
import type { Encoding } from "./encoding.js";
import { NARROW_PX, placeCaptions } from "./labelling.js";
import type { Task } from "./layout.js";
import { styleOf } from "./style.js";

const MARGIN_PX = 36;
/** Works around Cytoscape missing clicks exactly on the centre line of a diamond. */
const OFF_GRID_PX = 0.3;
/** Space for the buttons below the graph. */
const BUTTONS_PX = 16;
/** A layout is enlarged by at most this factor when the canvas grows. */
const FITTED_ZOOM_MAX = 1.3;
const DETAILED_MAX = 400;
/** More highlighted lines than this are drawn lighter. */
const BOLD_LINES_MAX = 80;
const ZOOM_STEP = 1.4;
const SETTLED_MS = 90;
const TURN_MS = 220;

export interface Handlers {
  readonly select: (cid: string | undefined) => void;
  readonly expand: (cid: string) => void;
}

export class View {
  readonly #core: Core;
  readonly #worker = new Worker(new URL("./layout.js", import.meta.url), { type: "module" });
  /** What is on the canvas. */
  #drawing: Drawing = { nodes: new Map(), edges: new Map(), edition: -1 };
  #encoding: Encoding = {};
  /** For each edge, the id of the line that draws its bundle. */
  #lines = new Map<string, string>();
  #task = 0;
  #showsTypes = true;
  #selected: string | undefined;
  #hovered: string | undefined;
  #settling = 0;
  /** True until the user pans or zooms. */
  #isFitted = true;

  constructor(container: HTMLElement, handlers: Handlers) {
    this.#core = cytoscape({
      container,
      minZoom: 0.05,
      maxZoom: 4,
      boxSelectionEnabled: false,
      autounselectify: true,
      textureOnViewport: false,
      style: styleOf(),
    });
    this.#listen(handlers);
  }

  destroy(): void {
    this.#worker.terminate();
    clearTimeout(this.#settling);
    this.#core.removeAllListeners(); // a debounced resize may still follow
    this.#core.destroy();
  }

  /** Renders the drawing. Existing nodes keep their positions unless the edition has changed. */
  async show(drawing: Drawing, encoding: Encoding): Promise<void> {
    const isOther = drawing.edition !== this.#drawing.edition;
    this.#task += 1;
    const task = this.#task;
    const isMissing = [...drawing.nodes.keys()].some((cid) =>
      this.#core.getElementById(cid).empty(),
    );
    const places = isOther || isMissing ? await this.#find(drawing, task, isOther) : undefined;
    if (task !== this.#task) return; // superseded by a newer drawing
    this.#drawing = drawing;
    this.#encoding = encoding;
    this.#core.batch(() => this.#update(drawing, places));
    if (places !== undefined) this.fit(!isOther);
    this.focus(this.#selected);
  }

  /** Highlights an element and its neighbours. */
  focus(cid: string | undefined): void {
    this.#selected = cid;
    this.#emphasise(this.#hovered ?? cid);
    this.#caption();
  }

  fit(isGentle = true): void {
    const view = this.#core;
    if (view.nodes().empty()) return;
    this.#isFitted = true;
    const box = view.nodes().boundingBox({ includeLabels: false });
    const margin = this.#margin;
    const zoom = Math.min(
      (view.width() - 2 * margin) / box.w,
      (view.height() - 2 * MARGIN_PX - BUTTONS_PX) / box.h,
      FITTED_ZOOM_MAX,
    );
    const pan = {
      x: view.width() / 2 - (zoom * (box.x1 + box.x2)) / 2 + OFF_GRID_PX,
      y: (view.height() - BUTTONS_PX) / 2 - (zoom * (box.y1 + box.y2)) / 2,
    };
    if (isGentle && !matchMedia("(prefers-reduced-motion: reduce)").matches) {
      view.animate({ zoom, pan }, { duration: TURN_MS });
    } else view.viewport({ zoom, pan });
    this.#settle();
  }

  zoom(isIn: boolean): void {
    this.#isFitted = false;
    const level = this.#core.zoom() * (isIn ? ZOOM_STEP : 1 / ZOOM_STEP);
    const middle = { x: this.#core.width() / 2, y: this.#core.height() / 2 };
    this.#core.zoom({ level, renderedPosition: middle });
  }

  /** Returns the neighbour in this direction, or the highest-degree node if nothing is selected. */
  step(x: number, y: number): string | undefined {
    const from = this.#core.getElementById(this.#selected ?? "");
    if (from.empty())
      return this.#core
        .nodes()
        .max((node) => node.degree(false))
        .ele?.id();
    const start = (from as NodeSingular).position();
    let best: { cid: string; cost: number } | undefined;
    for (const node of (from as NodeSingular).neighborhood().nodes().toArray()) {
      const end = (node as NodeSingular).position();
      const [along, beside] = [
        (end.x - start.x) * x + (end.y - start.y) * y,
        Math.abs((end.x - start.x) * y) + Math.abs((end.y - start.y) * x),
      ];
      const cost = along + 2 * beside;
      if (along > 0 && beside <= 2 * along && cost < (best?.cost ?? Number.POSITIVE_INFINITY)) {
        best = { cid: node.id(), cost };
      }
    }
    return best?.cid;
  }

  /** Returns the visible part as a PNG image, at twice the size. */
  png(): Blob {
    return this.#core.png({ output: "blob", bg: colours().ground, scale: 2 });
  }

  /** Redraws after a change of the theme or the captions. */
  repaint(showsTypes: boolean): void {
    this.#showsTypes = showsTypes;
    this.#core.style(styleOf());
    this.#core.batch(() => this.#update(this.#drawing));
    this.focus(this.#selected);
  }

  #listen({ select, expand }: Handlers): void {
    const view = this.#core;
    // A selection resizes the canvas, so it waits until the click is known to be a single one.
    view.on("onetap", (event) => select(event.target === view ? undefined : event.target.id()));
    view.on("dbltap", "node", (event) => {
      select(event.target.id());
      expand(event.target.id());
    });
    view.on("mouseover", "node", (event) => this.#hover(event.target.id()));
    view.on("mouseout", "node", () => this.#hover(undefined));
    view.on("viewport dragfree", () => this.#settle());
    view.on("dragpan scrollzoom pinchzoom", () => (this.#isFitted = false));
    view.on("resize", () => (this.#isFitted ? this.fit(false) : this.#settle()));
  }

  /** The horizontal margin, which leaves room for captions. */
  get #margin(): number {
    return this.#core.width() < NARROW_PX ? MARGIN_PX : 2 * MARGIN_PX;
  }

  #hover(cid: string | undefined): void {
    this.#hovered = cid;
    const container = this.#core.container();
    if (container) container.style.cursor = cid === undefined ? "" : "pointer";
    // Skip hover highlighting in a large graph, where each mouse move would force a repaint.
    if (this.#core.nodes().length <= DETAILED_MAX) this.#emphasise(cid ?? this.#selected);
  }

  #find(drawing: Drawing, id: number, isOther: boolean): Promise<Float64Array | undefined> {
    const numbers = new Map([...drawing.nodes.keys()].map((cid, i) => [cid, i]));
    const ends = [...drawing.edges.values()].flatMap((edge) => [
      numbers.get(edge.source_cid) ?? 0,
      numbers.get(edge.target_cid) ?? 0,
    ]);
    this.#core.resize(); // Cytoscape caches the size, and notices a change only after a delay
    const task: Task = {
      count: numbers.size,
      ends: Uint32Array.from(ends),
      width: Math.max(this.#core.width() - 2 * this.#margin, 160),
      height: Math.max(this.#core.height() - 2 * MARGIN_PX - BUTTONS_PX, 160),
      places: isOther ? undefined : this.#placesOf([...drawing.nodes.keys()]),
    };
    return new Promise((resolve) => {
      const listen = ({ data }: MessageEvent<{ id: number; places: Float64Array }>): void => {
        if (data.id !== id) return;
        this.#worker.removeEventListener("message", listen);
        resolve(data.places);
      };
      this.#worker.addEventListener("message", listen);
      this.#worker.postMessage({ id, task });
    });
  }

  #placesOf(cids: readonly string[]): Float64Array {
    return Float64Array.from(
      cids.flatMap((cid) => {
        const node = this.#core.getElementById(cid);
        if (node.empty()) return [Number.NaN, Number.NaN];
        const { x, y } = (node as NodeSingular).position();
        return [x, y];
      }),
    );
  }

  #update({ nodes, edges }: Drawing, places?: Float64Array): void {
    const view = this.#core;
    const bundles = bundlesOf(edges.values());
    this.#lines = new Map(
      bundles.flatMap((bundle) => bundle.map(({ cid }) => [cid, bundle[0].cid])),
    );
    view
      .elements()
      .filter(
        (element) => !nodes.has(element.id()) && this.#lines.get(element.id()) !== element.id(),
      )
      .remove();
    const degrees = degreesOf(edges);
    const added: ElementDefinition[] = [];
    [...nodes.values()].forEach((node, i) => {
      const data = nodeData(node, degrees.get(node.cid) ?? 0, nodes.size, this.#encoding);
      const drawn = view.getElementById(node.cid);
      const position = { x: places?.[2 * i] ?? 0, y: places?.[2 * i + 1] ?? 0 };
      if (drawn.empty()) added.push({ group: "nodes", data, position });
      else {
        drawn.data(data);
        if (places) (drawn as NodeSingular).position(position);
      }
    });
    const opacity = opacityOf(bundles.length, nodes.size);
    for (const bundle of bundles) {
      const data = edgeData(bundle, this.#showsTypes, opacity);
      const drawn = view.getElementById(data.id);
      if (drawn.empty()) added.push({ group: "edges", data });
      else if (drawn.data("name") !== data.name || drawn.data("opacity") !== opacity)
        drawn.data(data);
    }
    view.add(added);
  }

  #emphasise(cid: string | undefined): void {
    const view = this.#core;
    const chosen = view.getElementById(this.#lines.get(cid ?? "") ?? cid ?? "");
    view.batch(() => {
      view.elements().removeClass("near far chosen crowded");
      if (chosen.empty()) return;
      const isEdge = chosen.group() === "edges";
      const near = isEdge ? chosen.union(chosen.connectedNodes()) : chosen.closedNeighborhood();
      near.addClass("near");
      if (near.edges().length > BOLD_LINES_MAX) near.edges().addClass("crowded");
      view.elements().difference(near).addClass("far");
      view.getElementById(this.#selected ?? "").addClass("chosen");
    });
  }

  /** Places the captions once the view has stopped moving. */
  #settle(): void {
    clearTimeout(this.#settling);
    this.#settling = window.setTimeout(() => this.#caption(), SETTLED_MS);
  }

  #caption(): void {
    if (!this.#core.destroyed()) placeCaptions(this.#core);
  }
}
