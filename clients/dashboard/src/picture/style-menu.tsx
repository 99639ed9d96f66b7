/** Menu that chooses the properties for the colour and the size of nodes. */

import { drawing } from "../graph/drawing.js";
import { inReadingOrder } from "../graph/names.js";
import { Menu } from "../parts.js";
import { choice, choose, encoding } from "./encoding.js";
import { numberOf } from "./scales.js";

export function StyleMenu() {
  const [discrete, numeric] = [new Set<string>(), new Set<string>()];
  for (const node of drawing.value.nodes.values()) {
    for (const key of Object.keys(node.properties)) {
      const value = numberOf(node, key);
      if (value !== undefined) numeric.add(key);
      if (value === undefined || Number.isInteger(value)) discrete.add(key);
    }
  }
  const { colouring, sizing } = encoding.value;
  const kind = choice.value.colour?.isScale ? "scale" : "category";
  return (
    <Menu title="Style" isNarrow>
      <label>
        <span class="name">Colour</span>
        <select
          aria-label="Colour nodes by"
          value={colouring ? `${kind}:${colouring.property}` : ""}
          onChange={({ currentTarget: { value } }) => {
            const [property, isScale] = [propertyIn(value), value.startsWith("scale:")];
            choose({ colour: property === undefined ? undefined : { property, isScale } });
          }}
        >
          <option value="">Label</option>
          <Options title="By category" kind="category" keys={discrete} />
          <Options title="On a scale" kind="scale" keys={numeric} />
        </select>
      </label>
      <label>
        <span class="name">Size</span>
        <select
          aria-label="Size nodes by"
          value={sizing ? `scale:${sizing.property}` : ""}
          onChange={({ currentTarget: { value } }) => choose({ size: propertyIn(value) })}
        >
          <option value="">Degree</option>
          <Options title="On a scale" kind="scale" keys={numeric} />
        </select>
      </label>
    </Menu>
  );
}

function Options({ title, kind, keys }: { title: string; kind: string; keys: Set<string> }) {
  if (!keys.size) return null;
  return (
    <optgroup label={title}>
      {inReadingOrder([...keys]).map((key) => (
        <option key={key} value={`${kind}:${key}`}>
          {key}
        </option>
      ))}
    </optgroup>
  );
}

/** Returns the property in the value of an option, or undefined for the default option. */
function propertyIn(value: string): string | undefined {
  return value ? value.slice(value.indexOf(":") + 1) : undefined;
}
