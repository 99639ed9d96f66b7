/** Line charts of the last five minutes. */

import { useEffect, useRef } from "preact/hooks";
import uPlot from "uplot";
import { FONT } from "../picture/style.js";
import { colours, isDark } from "../theme.js";
import { SECONDS } from "./changes.js";

const NARROW_PX = 340;

interface Series {
  /** Newest last. Null is a gap. */
  readonly values: readonly (number | null)[];
  readonly label: string;
}

/** An event, positioned in seconds relative to now. */
export interface Mark {
  readonly second: number;
  readonly text: string;
  readonly isTrouble: boolean;
}

/** A chart with both scales. The values are `stepS` seconds apart. A compact one has no marks. */
export function Chart({
  stepS,
  marks = [],
  isCompact = false,
  ...series
}: Series & { stepS: number; marks?: readonly Mark[]; isCompact?: boolean }) {
  const shownMarks = useRef(marks);
  shownMarks.current = marks;
  const options = (): Partial<uPlot.Options> => {
    const { line, fill, quietText, quietEdge } = colours();
    const axis = { stroke: quietText, font: `11px ${FONT}`, ticks: { show: false } };
    return {
      padding: [isCompact ? 8 : 20, 14, 0, 0],
      scales: {
        x: { time: false, range: [-SECONDS, 0] },
        y: { range: (_, __, most) => [0, uPlot.rangeNum(0, Math.max(most || 0, 1), 0.1, true)[1]] },
      },
      axes: [
        {
          ...axis,
          size: 24,
          incrs: [60],
          space: isCompact ? 20 : 30,
          grid: { show: false },
          values: (plot, seconds) => seconds.map((second) => timeLabel(second, plot.width)),
        },
        {
          ...axis,
          size: isCompact ? 44 : 52,
          space: isCompact ? 22 : 30,
          grid: { stroke: quietEdge, width: 1 },
        },
      ],
      series: [
        {},
        {
          stroke: line,
          fill,
          width: 1.25,
          points: { show: true, filter: isolated, size: 4, fill: line },
        },
      ],
      hooks: { draw: [(plot) => drawMarks(plot, shownMarks.current)] },
    };
  };
  return <Plot {...series} stepS={stepS} options={options} />;
}

/** A narrow chart labels only every other minute. */
function timeLabel(second: number, width: number): string {
  if (second === 0) return "now";
  return width < NARROW_PX && second % 120 ? "" : `−${-second / 60} min`;
}

/** Returns the indexes of the values between two gaps, which a line cannot show. */
function isolated({ data: [, values = []] }: uPlot): number[] {
  const isGap = (i: number): boolean => (values[i] ?? null) === null;
  return Array.from(values, (_, i) => i).filter((i) => !isGap(i) && isGap(i - 1) && isGap(i + 1));
}

/** A chart without axes, from 0 to `most`. The values are one second apart. */
export function Sparkline({ most, ...series }: Series & { most: number }) {
  const top = useRef(most);
  top.current = most;
  const options = (): Partial<uPlot.Options> => ({
    padding: [2, 0, 2, 0],
    scales: { x: { time: false }, y: { range: () => [0, top.current] } },
    axes: [{ show: false }, { show: false }],
    series: [{}, { stroke: colours().line, width: 1.25, points: { show: false } }],
  });
  return <Plot {...series} stepS={1} options={options} />;
}

function Plot({
  values,
  label,
  stepS,
  options,
}: Series & { stepS: number; options: () => Partial<uPlot.Options> }) {
  const place = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot>(undefined);
  const data: uPlot.AlignedData = [
    values.map((_, i) => (i - values.length + 1) * stepS),
    [...values],
  ];
  useEffect(() => {
    const container = place.current;
    if (container === null) return undefined;
    const size = () => ({ width: container.clientWidth, height: container.clientHeight });
    const plain = { series: [], legend: { show: false }, cursor: { show: false } };
    const made = new uPlot({ ...plain, ...size(), ...options() }, data, container);
    plot.current = made;
    const observer = new ResizeObserver(() => made.setSize(size()));
    observer.observe(container);
    return () => {
      observer.disconnect();
      made.destroy();
    };
  }, [isDark.value]);
  useEffect(() => plot.current?.setData(data), [values]);
  return <div ref={place} class="chart" role="img" aria-label={label} />;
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
  ctx.textAlign = "left"; // the axis has left it at "right"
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
