/** Legend of the colours and sizes that stand for property values. */

import { number } from "../parts.js";
import { colours } from "../theme.js";
import type { Encoding } from "./encoding.js";
import type { Category, Colouring, Sizing } from "./scales.js";

export function Legend({ encoding: { colouring, sizing } }: { encoding: Encoding }) {
  if (!colouring && !sizing) return null;
  return (
    <section class="picture-legend" aria-label="Legend" tabIndex={0}>
      {colouring && <Colours colouring={colouring} />}
      {sizing && <Sizes sizing={sizing} />}
    </section>
  );
}

function Colours({ colouring: { property, categories, rest, ticks } }: { colouring: Colouring }) {
  return (
    <ul aria-label="Colours">
      <Title property={property} />
      {ticks && <Gradient ticks={ticks} />}
      {[...categories, ...rest].map((category, i) => (
        <Swatch key={i} category={category} isValue={i < categories.length} />
      ))}
    </ul>
  );
}

function Sizes({ sizing: { property, range } }: { sizing: Sizing }) {
  return (
    <ul aria-label="Sizes">
      <Title property={property} />
      {range.map((value, i) => (
        <li key={i}>
          <Dot colour={colours().edge} size={i ? 18 : 6} /> {rounded(value)}
        </li>
      ))}
    </ul>
  );
}

function Title({ property }: { property: string }) {
  return (
    <li>
      <b title={property}>{property}</b>
    </li>
  );
}

function Swatch({ category, isValue }: { category: Category; isValue: boolean }) {
  const { text, colour, count } = category;
  return (
    <li>
      <Dot colour={colour} size={10} /> {isValue ? <span title={text}>{text}</span> : <i>{text}</i>}{" "}
      <span class="quiet">({number(count)})</span>
    </li>
  );
}

function Gradient({ ticks }: { ticks: readonly number[] }) {
  const borderImageSource = `linear-gradient(to right, ${colours().gradient.join()})`;
  return (
    <li class="gradient" style={{ borderImageSource }}>
      {ticks.map((tick, i) => (
        <span key={i}>{rounded(tick)}</span>
      ))}
    </li>
  );
}

function Dot({ colour, size }: { colour: string; size: number }) {
  return (
    <svg class="symbol" width={size} height={size} viewBox="0 0 2 2" aria-hidden="true">
      <circle cx="1" cy="1" r="1" fill={colour} />
    </svg>
  );
}

/** Keeps three significant digits, and every digit of the integer part. */
function rounded(value: number): string {
  const magnitude = Math.abs(value);
  if (magnitude >= 1e15 || (magnitude > 0 && magnitude < 1e-4)) return value.toExponential(2);
  if (magnitude >= 100) return number(Math.round(value));
  return value.toLocaleString("en", { maximumSignificantDigits: 3 });
}
