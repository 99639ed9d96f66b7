/** Line chart of the last five minutes. */

import { useEffect, useRef } from "preact/hooks";
import uPlot from "uplot";
import { FONT } from "../picture/style.js";
import { colours, isDark } from "../theme.js";

export interface ChartProps {
  readonly values: readonly (number | null)[];
  readonly label: string;
  readonly isFilled?: boolean;
  /** Event markers, positioned in seconds relative to now. */
  readonly marks?: readonly Mark[];
}

export interface Mark {
  readonly second: number;
  readonly text: string;
  readonly isTrouble: boolean;
}

export function Chart({ values, label, isFilled = false, marks = [] }: ChartProps) {
  const place = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot>(undefined);
  const shownMarks = useRef(marks);
  shownMarks.current = marks;
  const dark = isDark.value;
  useEffect(() => {
    const container = place.current;
    if (container === null) return undefined;
    const options = optionsOf(container, isFilled, () => shownMarks.current);
    const made = new uPlot(options, dataOf(values), container);
    plot.current = made;
    const observer = new ResizeObserver(() =>
      made.setSize({ width: container.clientWidth, height: container.clientHeight }),
    );
    observer.observe(container);
    return () => {
      observer.disconnect();
      made.destroy();
    };
  }, [dark]);
  useEffect(() => plot.current?.setData(dataOf(values)), [values, marks]);
  return <div ref={place} class="chart" role="img" aria-label={label} />;
}

function dataOf(values: readonly (number | null)[]): uPlot.AlignedData {
  return [values.map((_, i) => i - values.length + 1), [...values]];
}

function optionsOf(
  { clientWidth, clientHeight }: HTMLElement,
  isFilled: boolean,
  marks: () => readonly Mark[],
): uPlot.Options {
  const { line, fill } = colours();
  return {
    width: clientWidth,
    height: clientHeight,
    pxAlign: 1,
    padding: [isFilled ? 18 : 2, 0, 0, 0],
    legend: { show: false },
    cursor: { show: false },
    scales: {
      x: { time: false },
      y: {
        range: (_, __, most) => [
          isFilled ? 0 : -0.1 * Math.max(most || 0, 1),
          Math.max(most || 0, 1) * 1.05,
        ],
      },
    },
    axes: [{ show: false }, { show: false }],
    series: [
      {},
      {
        stroke: line,
        width: 1.25,
        points: { show: false },
        ...(isFilled ? { fill, paths: uPlot.paths.stepped?.({ align: 1 }) } : {}),
      },
    ],
    hooks: { draw: [(plot) => drawMarks(plot, marks())] },
  } as uPlot.Options;
}

/** Draws a vertical line for each event, with its label on whichever side has room, if any. */
function drawMarks(plot: uPlot, marks: readonly Mark[]): void {
  const { ctx, bbox } = plot;
  const { trouble, text } = colours();
  const ratio = devicePixelRatio;
  const placed = marks.map((mark) => ({ ...mark, x: plot.valToPos(mark.second, "x", true) }));
  const taken: Span[] = placed.map(({ x }) => [x, x + ratio]);
  ctx.save();
  ctx.font = `600 ${12 * ratio}px ${FONT}`;
  ctx.textBaseline = "top";
  for (const { x, text: words, isTrouble } of placed) {
    ctx.fillStyle = isTrouble ? trouble : text;
    ctx.fillRect(x, 0, ratio, bbox.top + bbox.height);
    const width = ctx.measureText(words).width;
    const sides: Span[] = [
      [x - 6 * ratio - width, x - 6 * ratio],
      [x + 6 * ratio, x + 6 * ratio + width],
    ];
    const free = sides.find(
      ([from, to]) =>
        from >= bbox.left &&
        to <= bbox.left + bbox.width &&
        taken.every(([start, end]) => to < start || end < from),
    );
    if (free === undefined) continue;
    taken.push(free);
    ctx.fillText(words, free[0], 0);
  }
  ctx.restore();
}

/** A horizontal interval in canvas pixels. */
type Span = readonly [number, number];
